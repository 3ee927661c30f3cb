//! The errors of `directory register` and `verify`.

use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::files::InputFileError;
use crate::directory::registration::{UnreadableCertificates, as_foreign, too_long_a_name};
use crate::identity::IdentityError;

/// Why a registration could not be prepared, read or changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RegistrationError {
    #[error(
        "no Active Directory is configured: add [directory] with kind = \"ldap\", uris, base_dn and a login to the \
         main file"
    )]
    NoDirectory,
    /// A request failed. `Registrar` reports its errors as text.
    #[error("{0}")]
    Ldap(String),
    #[error("{what} could not be changed: {reason}")]
    NotChanged { what: String, reason: String },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    KeyFile(#[from] InputFileError),
    #[error(transparent)]
    Certificates(#[from] UnreadableCertificates),
    #[error("{}", too_long_a_name(.0))]
    NameTooLong(String),
    #[error(
        "a foreign computer is registered with the public key of the program that decrypts its messages, not with \
         the bridge's: add --key-file FILE"
    )]
    NoKeyFile,
    #[error("foreign computer {name} has no key to register: set public_key_file in [foreign_computers.{name}]")]
    NoForeignKey { name: String },
    #[error("the computer object in Active Directory is unknown: add --computer-dn or --base-dn")]
    UnknownComputerDn,
    #[error("there is no computer {dn}: create it, name another with --computer-dn, or add --create-computer")]
    NoComputer { dn: String },
    #[error("there is no computer {dn}: create it, or add --create-computer")]
    NoForeignComputer { dn: String },
    #[error("{}", as_foreign(.dn))]
    RegisteredAsForeign { dn: String },
    #[error(
        "{dn} has the queue manager of another installation, with a different GUID and keys. If it is an earlier \
         installation of the bridge, or its machine is gone, add --take-over: the bridge then replaces its keys and \
         flags, and adopts its GUID"
    )]
    OtherInstallation { dn: String },
    #[error(
        "{dn} has a queue manager whose key differs from public_key_file of foreign computer {name}. If it is not a \
         machine in use, add --take-over to replace its key"
    )]
    OtherForeignKey { dn: String, name: String },
    #[error("the GUID that Active Directory has chosen can't be read")]
    UnreadableGuid,
    #[error("no Active Directory is configured to look up the site")]
    NoSiteLookup,
    #[error("without Active Directory in [directory] a site must be a GUID, not \"{0}\"")]
    SiteNotAGuid(String),
    #[error("this login finds no site: add --site with the GUID of the bridge's site")]
    NoSites,
    #[error("there are several sites: {}; select the bridge's site with --site", .0.join(", "))]
    SeveralSites(Vec<String>),
    #[error("there is no site {site}. The sites are: {}", .sites.join(", "))]
    UnknownSite { site: String, sites: Vec<String> },
}

impl RegistrationError {
    /// Prints the error and returns its exit code.
    pub(super) fn report(&self, context: &mut CommandContext<'_>) -> Exit {
        let failed = report_failure(context, self);
        if matches!(self, Self::NoDirectory) { Exit::Configuration } else { failed }
    }
}
