//! `register` and `verify` for the foreign computers that the bridge represents.
//!
//! Each is registered as an ordinary queue manager in the bridge's site, so that senders connect to it directly
//! (MS-MQBR 3.1.5.1). `mSMQForeign` stays false, because otherwise senders would look for a connector server.

use msmq::wire::Guid;

use super::error::RegistrationError;
use super::initial::InitialChanges;
use super::registration::{ObjectArgs, default_computer_dn};
use crate::commands::files;
use crate::config::{Config, ForeignComputer};
use crate::directory::PublicKeys;
use crate::directory::ldap::Registrar;
use crate::directory::registration::{
    Change, ExistingObjects, Finding, Object, Registration, RegistrationOptions, changes, child, has_other_keys,
    report_of_foreign,
};

/// Command-line options that apply to the registration of every foreign computer.
pub(super) struct ForeignRegistrationOptions<'a> {
    pub(super) object: &'a ObjectArgs,
    /// The bridge's GUID.
    pub(super) own: Guid,
    pub(super) create_computer: bool,
    pub(super) sites: &'a [Guid],
}

impl ForeignRegistrationOptions<'_> {
    /// Uses the container of `--computer-dn` if given, so that one delegation covers all computers.
    fn default_dn(&self, config: &Config) -> Result<String, RegistrationError> {
        match self.object.computer_dn.as_deref().and_then(crate::directory::ldap::parent_dn) {
            Some(container) => Ok(child(&config.queue_manager.name, container)),
            None => default_computer_dn(config, self.object.base_dn.as_deref()),
        }
    }

    async fn find(
        &self,
        registrar: &Registrar,
        config: &Config,
    ) -> Result<(String, ExistingObjects), RegistrationError> {
        let named = registrar.computer_named(&config.queue_manager.name).await.map_err(RegistrationError::Ldap)?;
        let dn = named.map_or_else(|| self.default_dn(config), Ok)?;
        let found = registrar.find(&dn).await.map_err(RegistrationError::Ldap)?;
        Ok((dn, found))
    }

    fn registration(
        &self,
        computer: &ForeignComputer,
        config: &Config,
        computer_dn: String,
    ) -> Result<Registration, RegistrationError> {
        let name = &computer.name;
        let file = computer
            .public_key_file
            .as_deref()
            .ok_or_else(|| RegistrationError::NoForeignKey { name: name.clone() })?;
        let key = Some(files::public_key(file)?);
        let keys = PublicKeys { base: key.clone(), enhanced: key.clone(), aes: key };
        let choices = RegistrationOptions {
            computer_dn,
            create_computer: self.create_computer,
            sites: self.sites.to_vec(),
            ..RegistrationOptions::default()
        };
        Ok(Registration::new(config, computer.guid_at(self.own), keys, None, &choices))
    }

    /// Adds the changes for a directory in which none of the computers' queue managers is registered.
    pub(super) fn add_initial(&self, settings: &Config, changes: &mut InitialChanges) -> Result<(), RegistrationError> {
        for (computer, config) in settings.foreign_machines() {
            let dn = changes.dn_of(&computer.name).map_or_else(|| self.default_dn(&config), Ok)?;
            changes.add(&self.registration(computer, &config, dn)?)?;
        }
        Ok(())
    }

    /// Returns the changes that the directory still needs. A computer keeps its site unless `replace_sites` is set.
    pub(super) async fn missing_changes(
        &self,
        settings: &Config,
        registrar: &Registrar,
        (take_over, replace_sites): (bool, bool),
    ) -> Result<Vec<Change>, RegistrationError> {
        let mut all = Vec::new();
        for (computer, config) in settings.foreign_machines() {
            let (dn, found) = self.find(registrar, &config).await?;
            if found.computer.is_none() && !self.create_computer {
                return Err(RegistrationError::NoForeignComputer { dn });
            }
            let has_site = found.manager.as_ref().is_some_and(|manager| !manager.values("mSMQSites").is_empty());
            let sites = if has_site && !replace_sites { &[] } else { self.sites };
            let registration =
                ForeignRegistrationOptions { sites, ..*self }.registration(computer, &config, dn.clone())?;
            // It may be a Windows machine of that name, which must keep its key.
            if !take_over && found.manager.as_ref().is_some_and(|manager| has_other_keys(manager, &registration.keys)) {
                return Err(RegistrationError::OtherForeignKey { dn, name: computer.name.clone() });
            }
            all.extend(changes(&registration, &found)?);
        }
        Ok(all)
    }

    pub(super) async fn findings(
        &self,
        settings: &Config,
        registrar: &Registrar,
    ) -> Result<Vec<Finding>, RegistrationError> {
        let mut all = Vec::new();
        for (computer, config) in settings.foreign_machines() {
            let (dn, found) = self.find(registrar, &config).await?;
            let conflict = found.manager.as_ref().and_then(Object::guid).and_then(|guid| computer.guid_conflict(guid));
            all.extend(report_of_foreign(&self.registration(computer, &config, dn)?, &found, conflict));
        }
        Ok(all)
    }
}
