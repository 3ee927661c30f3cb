//! A message comes from another machine: it is judged, examined, and stored or refused.

pub(super) mod admission;
pub(super) mod desk;
mod diagnosis;
pub(super) mod duplicate_key;
pub(super) mod examination;
pub(super) mod left_behind;
pub(super) mod marks;
mod outcome;
pub(super) mod refusal;
pub(super) mod rejection;
pub(super) mod session;
pub(super) mod traces;
pub(super) mod unreadable;
