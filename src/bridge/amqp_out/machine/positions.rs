//! Tables keyed by position, which every message passes through.
//!
//! The store assigns positions, so they need no hash that resists chosen keys.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

use crate::store::Position;

pub(super) type PositionMap<V> = HashMap<Position, V, BuildHasherDefault<PositionHasher>>;
pub(super) type PositionSet = HashSet<Position, BuildHasherDefault<PositionHasher>>;

/// Fibonacci hashing.
#[derive(Default)]
pub(super) struct PositionHasher(u64);

impl Hasher for PositionHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64((*byte).into());
        }
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0 ^ value).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}
