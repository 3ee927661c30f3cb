//! What a build does in place of a Cargo feature that it lacks.

/// The configuration needs the Cargo feature of this name.
#[derive(Debug, thiserror::Error)]
#[error(
    "this mqbridge was built without the feature \"{0}\"; install a release, or build it again with --features {0}"
)]
pub(crate) struct MissingFeature(pub(crate) &'static str);

#[cfg(feature = "kerberos")]
pub(crate) use mqbridge_kerberos as kerberos;

#[cfg(not(feature = "kerberos"))]
pub(crate) mod kerberos {
    use std::path::Path;

    use msmq::remote::{SecurityContext, SecurityError};

    pub(crate) fn check_keytab(_user: &str, _keytab: &Path) -> Result<(), SecurityError> {
        Err(missing())
    }

    pub(crate) fn login(_user: &str, _keytab: &Path, _host: &str) -> Result<Box<dyn SecurityContext>, SecurityError> {
        Err(missing())
    }

    fn missing() -> SecurityError {
        SecurityError::Unavailable(super::MissingFeature("kerberos").to_string())
    }
}
