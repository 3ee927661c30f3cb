//! The changes of `register --ldif`: for a directory that may have the computers, but nothing below them.

use std::collections::BTreeMap;

use super::error::RegistrationError;
use super::registration::ObjectArgs;
use crate::config::Config;
use crate::directory::ldap::Registrar;
use crate::directory::registration::{
    Change, ExistingObjects, Object, Registration, changes, render, render_as_comments,
};

#[derive(Default)]
pub(super) struct InitialChanges {
    /// The computers that the directory has shown, by name.
    computers: BTreeMap<String, Object>,
    changes: Vec<Change>,
    /// The names of computers that have not been read. To add one that exists is an error, and to replace it would break
    /// the Kerberos logins of a machine that has joined the domain.
    uncertain: Vec<Change>,
}

impl InitialChanges {
    pub(super) async fn read(registrar: &Registrar, config: &Config, object: &ObjectArgs) -> Result<Self, String> {
        let foreign = config.foreign.iter().map(|computer| (&computer.name, None));
        let mut computers = BTreeMap::new();
        for (name, dn) in foreign.chain([(&config.queue_manager.name, object.computer_dn.clone())]) {
            let dn = if dn.is_some() { dn } else { registrar.computer_named(name).await? };
            if let Some(dn) = dn {
                computers.extend(registrar.find(&dn).await?.computer.map(|computer| (name.clone(), computer)));
            }
        }
        Ok(Self { computers, ..Self::default() })
    }

    pub(super) fn dn_of(&self, name: &str) -> Option<String> {
        self.computers.get(name).map(|computer| computer.dn.clone())
    }

    pub(super) fn add(&mut self, wanted: &Registration) -> Result<(), RegistrationError> {
        let found = match self.computers.get(&wanted.name) {
            None if !wanted.create_computer => {
                self.uncertain.extend(wanted.name_changes());
                ExistingObjects::computer_alone(&wanted.computer.dn)
            }
            computer => ExistingObjects { computer: computer.cloned(), ..ExistingObjects::default() },
        };
        self.changes.extend(changes(wanted, &found)?);
        Ok(())
    }

    pub(super) fn into_ldif(self) -> String {
        const HEAD: &str = "\n# Senders need the following names. For each that the computer lacks, remove the first # of its lines.\n";
        let head = if self.uncertain.is_empty() { "" } else { HEAD };
        render(&self.changes) + head + &render_as_comments(&self.uncertain)
    }
}
