//! What must hold for any input. The fuzz targets are one call each into [`bodies`], [`captures`], [`frameworks`], [`oracles`],
//! [`published`], [`security`], [`session`] or [`store`]. The ordinary tests replay most corpora through the same functions.

pub mod bodies;
pub mod captures;
pub mod frameworks;
pub mod oracles;
pub mod published;
pub mod security;
pub mod session;
pub mod store;

#[path = "../../msmq/tests/simulation/packets.rs"]
mod packets;
