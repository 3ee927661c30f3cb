//! `mqbridge directory register`.

use std::fmt::Write as _;

use bytes::Bytes;
use clap::{ArgGroup, Args};
use msmq::wire::Guid;
use serde_json::Map;

use super::error::RegistrationError;
use super::foreign::ForeignRegistrationOptions;
use super::initial::InitialChanges;
use super::registration::{
    LoginArgs, ObjectArgs, PreparedRegistration, choices, computer_dn, default_computer_dn, head, open, permit,
    prepare, unread, warn,
};
use crate::commands::configuration::{ConfigArgs, load_using};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::init::adopt;
use crate::commands::output::{output_as_json, write_escaped};
use crate::config::{Config, Secret};
use crate::directory::ldap::Registrar;
use crate::directory::published::read_public_keys;
use crate::directory::registration::{
    Change, ExistingObjects, Finding, Object, changes, render, report, signed_messages,
};
use crate::security::PublicKey;

/// Arguments of `directory register`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
#[command(group(ArgGroup::new("how").args(["ldif", "apply"]).required(true)))]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command line")]
pub struct RegisterArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print the changes as LDIF, for a first registration. Nothing is changed
    #[arg(long)]
    pub ldif: bool,
    /// With --ldif: query the directory, and print only what is missing or different
    #[arg(long, requires = "ldif", conflicts_with = "apply")]
    pub missing: bool,
    /// Add what is missing, and correct what is different
    #[arg(long)]
    pub apply: bool,
    /// Also create the computer object if it is missing. Its account can't log in
    #[arg(long)]
    pub create_computer: bool,
    /// Take over the object of another queue manager. The bridge replaces its keys and flags, and adopts its GUID
    #[arg(long)]
    pub take_over: bool,
    /// The site of the bridge: its name or GUID. By default the only site of the forest. Repeat the option for more
    #[arg(long = "site", value_name = "SITE")]
    pub sites: Vec<String>,
    /// Options that select the directory object.
    #[command(flatten)]
    pub object: ObjectArgs,
    /// The login that applies the changes.
    #[command(flatten)]
    pub login: LoginArgs,
    /// Print one JSON object
    #[arg(long, conflicts_with = "ldif")]
    pub json: bool,
}

/// Parses the values of `--site` as GUIDs. Fails if there are none.
fn site_guids(args: &RegisterArgs) -> Result<Vec<Guid>, RegistrationError> {
    if args.sites.is_empty() {
        return Err(RegistrationError::NoSiteLookup);
    }
    let guid = |text: &String| text.parse().map_err(|_| RegistrationError::SiteNotAGuid(text.clone()));
    args.sites.iter().map(guid).collect()
}

/// Runs `directory register --ldif`. It reads the sites and the computers if it can, but needs no login.
async fn read_and_print_ldif(settings: &Config, args: &RegisterArgs, context: &mut CommandContext<'_>) -> Exit {
    let mut site_guids = site_guids(args);
    let mut changes = InitialChanges::default();
    match open(settings, &args.object, &args.login).await {
        Ok(registrar) => {
            if site_guids.is_err() {
                site_guids = sites(&registrar, &args.sites).await;
            }
            match InitialChanges::read(&registrar, settings, &args.object).await {
                Ok(read) => changes = read,
                Err(why) => warn(&[format!("cannot find out which attributes the computer has: {why}")], context),
            }
        }
        Err(RegistrationError::NoDirectory) => {}
        Err(why) => site_guids = site_guids.or(Err(why)),
    }
    print_ldif_for(settings, args, site_guids, changes, context)
}

fn print_ldif_for(
    settings: &Config,
    args: &RegisterArgs,
    sites: Result<Vec<Guid>, RegistrationError>,
    changes: InitialChanges,
    context: &mut CommandContext<'_>,
) -> Exit {
    match ldif(settings, args, sites, changes) {
        Ok((text, notes)) => {
            warn(&notes, context);
            // A closed pipe is not an error.
            let _ = context.out.write_all(text.as_bytes());
            Exit::Done
        }
        Err(why) => report_failure(context, &why),
    }
}

fn ldif(
    settings: &Config,
    args: &RegisterArgs,
    sites: Result<Vec<Guid>, RegistrationError>,
    mut changes: InitialChanges,
) -> Result<(String, Vec<String>), RegistrationError> {
    let config = &settings.own_machine();
    permit(config, &args.object)?;
    let read_dn = changes.dn_of(&config.queue_manager.name);
    let computer_dn = match args.object.computer_dn.as_ref().or(read_dn.as_ref()) {
        Some(dn) => dn.clone(),
        None => default_computer_dn(config, args.object.base_dn.as_deref())?,
    };
    // LDIF may be printed before the bridge can log in, so a failed site lookup is an error only with `--site`.
    let (sites, why_no_site) = match sites {
        Ok(sites) => (sites, None),
        Err(why) if args.sites.is_empty() => (Vec::new(), Some(why)),
        Err(why) => return Err(why),
    };
    let choices = choices(computer_dn, args.create_computer, &args.object, sites);
    let PreparedRegistration { registration, own, mut notes, .. } = prepare(config, &args.object, &choices)?;
    changes.add(&registration)?;
    placement(args, own, &choices.sites).add_initial(settings, &mut changes)?;
    let mut text = format!(
        "{}# For a directory that has none of it yet. Later \"--ldif --missing\" prints only what is missing.\n",
        head(&registration, own)
    );
    if let Some(why) = why_no_site {
        notes.push(format!(
            "the queue manager is in no site, so senders will not find it and verify will fail: {why}. Add \
             --site with the objectGUID of its site"
        ));
        text.push_str("# INCOMPLETE: mSMQSites is missing. Print this file again with --site.\n");
    }
    if read_dn.is_none() && !args.create_computer && registration.certificate.is_some() {
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "# If the computer already has certificates, the server refuses the change of mSMQSignCertificates. --apply adds to them."
        );
    }
    Ok((text + &changes.into_ldif(), notes))
}

/// Runs `mqbridge directory register`.
pub(crate) async fn run(args: &RegisterArgs, context: &mut CommandContext<'_>) -> Exit {
    let config = match load_using(&[Secret::Directory, Secret::PrivateKeys], &args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    if args.ldif && !args.missing {
        return read_and_print_ldif(&config, args, context).await;
    }
    let register = async |context: &mut CommandContext<'_>| {
        let outcome = register(&config, args, context).await;
        outcome.unwrap_or_else(|failure| failure.report(context))
    };
    if args.json {
        output_as_json(Map::new(), context, async |context, _| register(context).await).await
    } else {
        register(context).await
    }
}

const fn placement<'a>(args: &'a RegisterArgs, own: Guid, sites: &'a [Guid]) -> ForeignRegistrationOptions<'a> {
    ForeignRegistrationOptions { object: &args.object, own, create_computer: args.create_computer, sites }
}

async fn register(
    settings: &Config,
    args: &RegisterArgs,
    context: &mut CommandContext<'_>,
) -> Result<Exit, RegistrationError> {
    let config = &settings.own_machine();
    permit(config, &args.object)?;
    let registrar = open(config, &args.object, &args.login).await?;
    let computer_dn = computer_dn(&registrar, config, &args.object).await?;
    let found = registrar.find(&computer_dn).await.map_err(RegistrationError::Ldap)?;
    if found.computer.is_none() && !args.create_computer {
        return Err(RegistrationError::NoComputer { dn: computer_dn });
    }
    // Otherwise the foreign computer's keys and flags would silently be replaced with the bridge's.
    if !args.object.foreign && found.manager.as_ref().is_some_and(Object::is_foreign) {
        return Err(RegistrationError::RegisteredAsForeign { dn: computer_dn });
    }
    let knows_sites = found.manager.as_ref().is_some_and(|manager| !manager.values("mSMQSites").is_empty());
    let sites = if knows_sites && args.sites.is_empty() { Vec::new() } else { sites(&registrar, &args.sites).await? };
    let choices = choices(computer_dn, args.create_computer, &args.object, sites);
    let PreparedRegistration { registration, own, own_keys, published, notes } =
        prepare(config, &args.object, &choices)?;
    warn(&notes, context);
    if !args.take_over && found.manager.as_ref().is_some_and(|manager| is_of_another(manager, own, &own_keys)) {
        return Err(RegistrationError::OtherInstallation { dn: choices.computer_dn });
    }
    let mut changes = changes(&registration, &found)?;
    let sites = if choices.sites.is_empty() { registered_sites(&found) } else { choices.sites.clone() };
    let overwrites = (args.take_over, !args.sites.is_empty());
    changes.extend(placement(args, own, &sites).missing_changes(settings, &registrar, overwrites).await?);
    if args.ldif {
        let text = head(&registration, own) + &render(&changes);
        // A closed pipe is not an error.
        let _ = context.out.write_all(text.as_bytes());
        if changes.is_empty() {
            let _ = writeln!(context.out, "# Nothing is missing.");
        }
        return Ok(Exit::Done);
    }
    for change in &changes {
        registrar
            .apply(change)
            .await
            .map_err(|reason| RegistrationError::NotChanged { what: subject(change).to_owned(), reason })?;
        let _ = write_escaped!(context.out, "{}", told(change));
    }
    if changes.is_empty() {
        let _ = writeln!(context.out, "nothing to change in the directory");
    }
    let after = registrar.find(&choices.computer_dn).await.map_err(RegistrationError::Ldap)?;
    let adopted = follow(config, &after, own, context)?;
    let own = after.manager.as_ref().and_then(Object::guid).filter(|_| adopted).unwrap_or(own);
    // Queue GUIDs are derived from the bridge's GUID, which may just have changed.
    let PreparedRegistration { registration, .. } = prepare(config, &args.object, &choices)?;
    let (unread, notes) = unread(config, &published).await;
    warn(&notes, context);
    let mut findings = report(&registration, &after, own, &unread);
    findings.extend(signed_messages(settings, &after));
    findings.extend(placement(args, own, &[]).findings(settings, &registrar).await?);
    let mut left: Vec<&str> = findings.iter().filter_map(|finding| finding.next.as_deref()).collect();
    // One file may have the keys of all providers.
    left.dedup();
    for next in &left {
        let _ = write_escaped!(context.out, "NEXT: {next}");
    }
    // Warn of findings that registration can't fix, as `verify` does. A GUID mismatch was already reported when
    // adoption failed.
    let others = |finding: &&Finding| !finding.is_good && finding.next.is_none() && adopted;
    let others: Vec<String> = findings.iter().filter(others).map(|finding| finding.text.clone()).collect();
    warn(&others, context);
    Ok(if adopted { Exit::Done } else { Exit::Failed })
}

fn registered_sites(found: &ExistingObjects) -> Vec<Guid> {
    let values = found.manager.iter().flat_map(|manager| manager.values("mSMQSites"));
    values.filter_map(|value| value[..].try_into().ok().map(Guid::from_wire)).collect()
}

/// Adopts the GUID that Active Directory assigned. Returns `false` if that is not possible now.
fn follow(
    config: &Config,
    found: &ExistingObjects,
    own: Guid,
    context: &mut CommandContext<'_>,
) -> Result<bool, RegistrationError> {
    let guid = found.manager.as_ref().and_then(Object::guid);
    let Some(guid) = guid else {
        return Err(RegistrationError::UnreadableGuid);
    };
    match adopt(config, guid, context.now) {
        Ok(true) => {
            let _ = writeln!(context.out, "adopted the GUID {guid} of Active Directory in place of {own}");
            Ok(true)
        }
        Ok(false) => Ok(true),
        Err(why) => {
            let _ = write_escaped!(context.err, "mqbridge: {why}");
            Ok(false)
        }
    }
}

/// Resolves site names or GUIDs. If none is given, returns the only site of the forest.
async fn sites(registrar: &Registrar, wanted: &[String]) -> Result<Vec<Guid>, RegistrationError> {
    let all = registrar.sites().await.map_err(RegistrationError::Ldap)?;
    let names = || all.iter().map(|(name, _)| name.clone()).collect();
    if wanted.is_empty() {
        return match &all[..] {
            [(_, guid)] => Ok(vec![*guid]),
            [] => Err(RegistrationError::NoSites),
            _ => Err(RegistrationError::SeveralSites(names())),
        };
    }
    let site = |text: &String| {
        let named = all.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, guid)| *guid);
        named
            .or_else(|| text.parse().ok())
            .ok_or_else(|| RegistrationError::UnknownSite { site: text.clone(), sites: names() })
    };
    wanted.iter().map(site).collect()
}

/// Returns whether the object belongs to another queue manager: its GUID differs, and none of its keys is ours.
fn is_of_another(manager: &Object, own: Guid, own_keys: &[PublicKey]) -> bool {
    let registered = manager.values("mSMQEncryptKey").first();
    let is_ours = |value: &Bytes| {
        let registered = read_public_keys(value).map_or_default(|published| published.keys);
        registered.named().any(|(_, key)| own_keys.contains(key))
    };
    manager.guid() != Some(own) && registered.is_some_and(|value| !value.is_empty() && !is_ours(value))
}

fn subject(change: &Change) -> &str {
    match change {
        Change::Add { what, .. } | Change::Modify { what, .. } => what,
    }
}

fn told(change: &Change) -> String {
    match change {
        Change::Add { what, object } => format!("added {what}: {}", object.dn),
        Change::Modify { what, dn, replaced, added, .. } => {
            let names: Vec<_> = replaced.iter().chain(added).map(|attribute| attribute.name).collect();
            format!("changed {what}: {} of {dn}", names.join(", "))
        }
    }
}
