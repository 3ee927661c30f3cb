//! Routes that pull from a test server's queue.

mod failures;
mod fixture;
mod logins;
mod receiving;
mod restarts;
