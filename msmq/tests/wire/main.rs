//! What the bytes mean: the captures of MS-MQQB, the published vectors, and all packets there can be.
#![cfg(test)]

mod golden;
mod properties;
mod vectors;
