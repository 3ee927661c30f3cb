//! `directory check`, `directory show` and `check --online` for Active Directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use msmq::net::Clock;
use msmq::wire::{Guid, Sid};
use serde::Serialize;
use serde_json::json;

use super::registration::warn;
use super::view::{DirectoryQueueView, DirectoryView, MachineView, render};
use crate::commands::configuration::show;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::{CommandOutput, write_escaped};
use crate::config::{Authenticate, Config, LdapConfig, Privacy, Problem, Problems, Route, Senders, Severity};
use crate::daemon::configuration::references::{of_foreign_computer, route_warning};
use crate::directory::ldap::{Account, DirectoryCounts, LdapDirectory};
use crate::directory::{
    Machine, PathName, PrivacyLevel, Queue, RegistrationStatus, Unavailable, optional_machine, optional_queue,
};
use crate::identity::Identity;
use crate::security::{AccessList, Trustee};
use crate::text::{Escaped, Quoted, counted};

const NO_SIGNERS: &str = "a route demands signatures, but the bridge finds no user with a certificate. If one is \
                          registered, the account in bind_dn needs the right \"Read personal information\" on that user";

/// Output of `directory show` for Active Directory: object counts and the bridge's own entries.
#[derive(Serialize)]
struct DomainView {
    server: String,
    base_dn: String,
    users_with_certificates: usize,
    machines: usize,
    queues: usize,
    /// This queue manager's object, if it is registered.
    machine: Option<MachineView>,
    /// The routes' public queues that are registered.
    routes: Vec<DirectoryQueueView>,
}

/// Formats the output of `directory show` for Active Directory.
pub(crate) fn show_domain(found: &DomainEntries) -> CommandOutput {
    let DomainEntries { base_dn, survey, machine, queues, names } = found;
    let shown = DomainView {
        server: survey.server.to_string(),
        base_dn: base_dn.clone(),
        users_with_certificates: survey.users,
        machines: survey.machines,
        queues: survey.queues,
        machine: machine.as_ref().map(MachineView::of),
        routes: queues.iter().map(DirectoryQueueView::of).collect(),
    };
    let json = json!(shown);
    let mut queues = shown.routes;
    for entry in queues.iter_mut().filter_map(|queue| queue.access.as_mut()).flatten() {
        let sid = entry.strip_prefix("not ").unwrap_or(entry);
        if let Some(name) = names.get(sid) {
            *entry = format!("{entry} ({})", Escaped(name));
        }
    }
    let ours = DirectoryView { users: Vec::new(), machines: shown.machine.into_iter().collect(), queues };
    CommandOutput::new(survey_line(base_dn, survey) + &render(&ours), json)
}

/// The data that `directory show` reads from Active Directory.
#[derive(Clone, Debug)]
pub(crate) struct DomainEntries {
    /// The search base.
    pub base_dn: String,
    /// Object counts.
    pub survey: DirectoryCounts,
    /// This queue manager's entry.
    pub machine: Option<Arc<Machine>>,
    /// The entries of the routes' public queues.
    pub queues: Vec<Arc<Queue>>,
    /// Account names by SID for the entries of the queues' access lists, where the directory has them.
    pub names: BTreeMap<String, String>,
}

/// Formats the object counts as one line.
pub(crate) fn survey_line(base_dn: &str, survey: &DirectoryCounts) -> String {
    let DirectoryCounts { server, users, machines, queues, .. } = survey;
    let (users, machines) = (counted(*users, "user"), counted(*machines, "machine"));
    format!("{base_dn} at {server}: {users} with certificates, {machines}, {}\n", counted(*queues, "queue"))
}

/// [`check_domain`], including the queues of foreign computers.
pub(super) async fn check_domain_rights(config: &Config, ldap: &LdapConfig, context: &mut CommandContext<'_>) -> Exit {
    survey(config, ldap, &open(ldap), context).await.map_or_else(|exit| exit, |_| Exit::Done)
}

/// [`check_domain_online`], including the foreign computers.
pub(crate) async fn check_domain_with(
    config: &Config,
    ldap: &LdapConfig,
    context: &mut CommandContext<'_>,
) -> (Exit, Problems) {
    let directory = open(ldap);
    let mut found = Vec::new();
    let warning = |key: &str, text| {
        let file = config.source_files.first().cloned().unwrap_or_default();
        Problem { severity: Severity::Warning, file, line: None, key: Some(key.to_owned()), text }
    };
    if ldap.uris.len() > 1 {
        for (server, outcome) in directory.try_servers().await {
            let _ = match outcome {
                Ok(()) => writeln!(context.out, "directory server {server}: connected and logged in"),
                Err(why) => {
                    let written = write_escaped!(context.err, "mqbridge: warning: directory server {why}");
                    found.push(warning("directory.uris", format!("directory server {why}")));
                    written
                }
            };
        }
    }
    let sorted = |found| Problems::sorted(found, &config.source_files);
    match survey(config, ldap, &directory, context).await {
        Ok(warnings) => found.extend(warnings.into_iter().map(|(key, text)| warning(key, text))),
        Err(exit) => return (exit, sorted(found)),
    }
    match warnings(config, &directory).await {
        Ok(warnings) => {
            let warnings = sorted(warnings);
            show(&warnings, context.err);
            (Exit::Done, sorted(found).and(warnings))
        }
        Err(error) => (report_failure(context, &error), sorted(found)),
    }
}

/// Returns warnings for differences between the domain and the configuration, and for `senders` entries that are not
/// security groups.
async fn warnings(config: &Config, directory: &LdapDirectory) -> Result<Vec<Problem>, Unavailable> {
    let manager = &config.queue_manager;
    // Without an identity, the bridge has no GUIDs to compare yet.
    let identity = Identity::open(&manager.state_dir, config.keys.private_key_file.as_deref());
    let own = identity.ok().map(|identity| identity.guid);
    let mut found = Vec::new();
    if let Some(own) = own {
        let machine = optional_machine(directory, &manager.name).await?;
        let complaint =
            RegistrationStatus::of_manager(machine.as_deref(), own).complaint_of_manager(&manager.name, own);
        let file = config.source_files.first().cloned().unwrap_or_default();
        let key = Some("queue_manager".to_owned());
        found.extend(complaint.map(|text| Problem { severity: Severity::Warning, file, line: None, key, text }));
    }
    let foreign = &config.foreign;
    for computer in foreign.iter() {
        found.extend(of_foreign_computer(
            config,
            computer,
            optional_machine(directory, &computer.name).await?.as_deref(),
        ));
    }
    for route in &config.routes {
        if let Some(path) = directory_path(config, route) {
            let queue = optional_queue(directory, &path).await?;
            let there = queue.as_ref().and_then(|queue| queue.guid).unwrap_or(Guid::NULL);
            // If the route sets no GUID, the queue uses the directory's.
            let ours = route.from.guid.unwrap_or(there);
            let complaint = RegistrationStatus::of_queue(queue.as_deref(), ours).complaint_of_queue(&path, ours);
            found.extend(complaint.map(|text| route_warning(config, &route.name, "from.queue", text)));
            let stricter = queue.iter().flat_map(|queue| stricter_than(route, queue));
            found.extend(stricter.map(|(key, text)| route_warning(config, &route.name, key, text)));
        }
        let Senders::Listed(listed) = &route.from.senders else { continue };
        for sender in listed.iter().filter(|sender| sender.parse::<Sid>().is_err()) {
            let complaint = sender_warning(sender, directory.account(sender).await?);
            found.extend(complaint.map(|text| route_warning(config, &route.name, "from.senders", text)));
        }
    }
    Ok(found)
}

/// Returns a configuration key and a warning for each setting in which the queue's directory object is stricter than
/// the route.
fn stricter_than(route: &Route, queue: &Queue) -> Vec<(&'static str, String)> {
    let (from, path) = (&route.from, &queue.path);
    let mut found = Vec::new();
    if queue.authenticate == Some(true) && from.authenticate == Authenticate::Optional {
        let text = format!(
            "mSMQAuthenticate of {path} is TRUE in the directory: unauthenticated messages are refused, \
             although the route would accept them; write \"required\", or let mqbridge directory register change \
             the object"
        );
        found.push(("from.authenticate", text));
    }
    let refused = match (queue.privacy, from.privacy) {
        (Some(PrivacyLevel::Body), Privacy::Optional) => "messages that are not encrypted are refused",
        (Some(PrivacyLevel::None), Privacy::Optional) => "encrypted messages are refused",
        (Some(PrivacyLevel::Body), Privacy::None) | (Some(PrivacyLevel::None), Privacy::Required) => {
            "every message is refused, either by the directory or by the route"
        }
        _ => return found,
    };
    let level = if queue.privacy == Some(PrivacyLevel::Body) { 2 } else { 0 };
    let text = format!(
        "mSMQPrivacyLevel of {path} is {level} in the directory: {refused}; change the route, or let mqbridge directory register \
         change the object"
    );
    found.push(("from.privacy", text));
    found
}

fn sender_warning(name: &str, account: Account) -> Option<String> {
    let sender = Quoted(name);
    match account {
        Account::Group => None,
        // The bridge matches users by names of the form `DOMAIN\user`.
        Account::User(_) if name.contains('\\') => None,
        Account::User(sid) => Some(format!("{sender} is a user; write \"{sid}\"")),
        Account::Distribution => {
            Some(format!("{sender} is a distribution group, which authorizes no sender; use a security group"))
        }
        Account::Elsewhere(names) => {
            Some(format!("the directory has no group {sender}; it has {}", Escaped(&names.join(", "))))
        }
        Account::Nobody => Some(format!("the directory has no group {sender}, or hides it from this login")),
    }
}

/// Prints the object counts. Prints the warnings about the directory, and returns them with their keys.
async fn survey(
    config: &Config,
    ldap: &LdapConfig,
    directory: &LdapDirectory,
    context: &mut CommandContext<'_>,
) -> Result<Vec<(&'static str, String)>, Exit> {
    let name = &config.queue_manager.name;
    match directory.survey(name).await {
        Ok(survey) => {
            let _ = write!(context.out, "{}", survey_line(&ldap.base_dn, &survey));
            let waiting =
                |error: Unavailable| vec![format!("messages that need a sender's account will wait: {}", error.reason)];
            let mut of_forest = directory.forest_warnings().await.unwrap_or_else(waiting);
            of_forest.extend(missing_rights(config, directory).await.unwrap_or_else(waiting));
            of_forest.dedup();
            if survey.users == 0 && survey.machines > 0 && config.routes.iter().any(needs_registered_signer) {
                of_forest.push(NO_SIGNERS.to_owned());
            }
            warn(&of_forest, context);
            let empty = survey.warning(&ldap.base_dn);
            warn(empty.as_slice(), context);
            if !survey.is_registered {
                let _ = writeln!(
                    context.out,
                    "this queue manager, {name}, is not registered: senders find neither its queues nor its key \
                     in the domain"
                );
            }
            let of_forest = of_forest.into_iter().map(|text| ("directory", text));
            Ok(of_forest.chain(empty.map(|text| ("directory.base_dn", text))).collect())
        }
        Err(error) => Err(report_failure(context, &error)),
    }
}

/// Returns a warning for each right that the routes need, and that the bridge's account lacks.
async fn missing_rights(config: &Config, directory: &LdapDirectory) -> Result<Vec<String>, Unavailable> {
    let mut warnings = Vec::new();
    let mut lists = Vec::new();
    for route in &config.routes {
        let must_sign = needs_registered_signer(route);
        lists.extend(route.from.senders.access_list().map(|list| (list, must_sign)));
        let Some(path) = directory_path(config, route) else { continue };
        match optional_queue(directory, &path).await {
            Ok(queue) => lists.extend(queue.and_then(|queue| Some((queue.access.clone()?, must_sign)))),
            Err(error) => warnings.push(format!("messages for route {} will wait: {}", route.name, error.reason)),
        }
    }
    lists.retain(|(list, _)| !list.is_open());
    if !config.routes.is_empty() {
        warnings.extend(directory.missing_rights(&lists).await?);
    }
    Ok(warnings)
}

fn needs_registered_signer(route: &Route) -> bool {
    route.from.authenticate == Authenticate::Required && route.from.trust.is_empty()
}

/// Returns the name of a route's queue in Active Directory, if it can have an object there.
fn directory_path(config: &Config, route: &Route) -> Option<PathName> {
    let machine = route.owner(&config.queue_manager.name).to_owned();
    Some(PathName { machine, queue: route.from.queue.clone() })
        .filter(|path| !path.is_private() && route.from.in_directory)
}

/// Runs `directory show`: prints the object counts and this queue manager's entries.
pub(crate) async fn run_show(config: &Config, ldap: &LdapConfig, json: bool, context: &mut CommandContext<'_>) -> Exit {
    match find(config, ldap).await {
        Ok(found) => {
            show_domain(&found).print(json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

async fn find(config: &Config, ldap: &LdapConfig) -> Result<DomainEntries, Unavailable> {
    let directory = open(ldap);
    let name = &config.queue_manager.name;
    let survey: DirectoryCounts = directory.survey(name).await?;
    let machine = optional_machine(&directory, name).await?;
    let mut queues = Vec::new();
    for route in &config.routes {
        let path = PathName { machine: name.clone(), queue: route.from.queue.clone() };
        queues.extend(optional_queue(&directory, &path).await?);
    }
    let lists = queues.iter().filter_map(|queue| queue.access.as_ref());
    let sids: BTreeSet<Sid> = lists
        .flat_map(AccessList::entries)
        .filter_map(|entry| match &entry.trustee {
            Trustee::Sid(sid) => Some(sid.clone()),
            Trustee::Everyone | Trustee::Group(_) => None,
        })
        .collect();
    let names = directory.names_of(&sids.into_iter().collect::<Vec<_>>()).await?;
    let names = names.into_iter().map(|(sid, name)| (sid.to_string(), name)).collect();
    Ok(DomainEntries { base_dn: ldap.base_dn.clone(), survey, machine, queues, names })
}

fn open(ldap: &LdapConfig) -> LdapDirectory {
    LdapDirectory::new(ldap.clone(), Clock::start())
}
