//! What a build does in place of a Cargo feature that it lacks.

/// Returns the Cargo features that this build lacks.
pub(crate) fn missing() -> Vec<&'static str> {
    let features = [
        ("amqp10", cfg!(feature = "amqp10")),
        ("entra", cfg!(feature = "entra")),
        ("kerberos", cfg!(feature = "kerberos")),
    ];
    features.into_iter().filter(|(_, is_built)| !is_built).map(|(name, _)| name).collect()
}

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
        Err(unavailable())
    }

    pub(crate) fn login(_user: &str, _keytab: &Path, _host: &str) -> Result<Box<dyn SecurityContext>, SecurityError> {
        Err(unavailable())
    }

    fn unavailable() -> SecurityError {
        SecurityError::Unavailable(super::MissingFeature("kerberos").to_string())
    }
}
