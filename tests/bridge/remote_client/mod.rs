//! The remote read client against the test server, which shares no code with it.

mod calls;
mod faults;
mod logins;
mod mapper;
mod strict_server;
