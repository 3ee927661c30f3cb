//! Caches parsed certificates. Every signed message carries one, and preparing its key costs more than using it.

use std::num::NonZeroUsize;

use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;

use crate::security::{Certificate, CertificateError};

/// Senders choose their certificates, so both limits are needed to bound the memory.
const ENTRIES: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
const MAX_SIZE: usize = 4 << 10;

/// Certificates by their whole encoding. An entry says nothing about who owns or trusts it.
#[derive(Debug)]
pub(super) struct CertificateCache(Mutex<LruCache<Bytes, Certificate>>);

impl CertificateCache {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::new(ENTRIES)))
    }

    pub(super) fn parse(&self, der: &[u8]) -> Result<Certificate, CertificateError> {
        let cache = || self.0.lock();
        if let Some(known) = cache().get(der) {
            return Ok(known.clone());
        }
        // A slice would keep its whole packet in memory.
        let certificate = Certificate::from_der(Bytes::copy_from_slice(der))?;
        if der.len() <= MAX_SIZE {
            cache().put(certificate.der().clone(), certificate.clone());
        }
        Ok(certificate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_bytes_give_the_cached_certificate() {
        let mut der = include_bytes!("../../../tests/fixtures/vectors/keys/user-a-1024-internal.der").to_vec();
        let cache = CertificateCache::new();
        let first = cache.parse(&der).unwrap();
        assert_eq!(cache.parse(&der).unwrap().der().as_ptr(), first.der().as_ptr());
        *der.last_mut().unwrap() ^= 1;
        assert_eq!(cache.parse(&der).unwrap().der(), &der);
    }
}
