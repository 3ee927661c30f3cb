//! Routes that pull from a test server's queue.

mod conversations;
mod dialects;
mod failures;
mod fixture;
mod logins;
mod receiving;
mod restarts;
mod suffixes;
