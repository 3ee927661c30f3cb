//! The wire format, tested with the captures of MS-MQQB, the published vectors and generated packets.
#![cfg(test)]

mod golden;
mod properties;
mod queue_form;
mod rpc;
mod vectors;
