//! Messages that were pulled from a queue on Windows, from the store onwards. The tests put their stored form into a
//! route's queue.

mod commands;
mod fixture;
mod forwarding;
mod moving;
mod refusals;
mod signatures;
mod unanswered;
