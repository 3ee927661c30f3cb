mod calls;
mod connection;
pub(crate) mod script;
