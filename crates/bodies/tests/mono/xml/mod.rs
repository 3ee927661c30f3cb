//! The XML that Mono's serializers write, as JSON.

mod lists;
pub(crate) mod serialized;
mod stable;
mod white_space;
