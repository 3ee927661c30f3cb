//! The domains of the forest, and the controllers that the bridge may log in to.
//!
//! Both come from the configuration partition, which a configured server returns over verified TLS, and which only
//! administrators can change. The host name in a referral is never used, because it can point out of the forest.

use std::collections::HashMap;
use std::sync::Arc;

use msmq::wire::Sid;

use super::super::Unavailable;
use super::connection::{Scope, Search, SearchControl, of_controller};
use super::servers::ServerPool;
use super::{Entry, LdapDirectory, dn, filter};
use crate::config::LdapUri;

/// How many of a domain's controllers are tried. Each one behind a firewall costs a timeout.
const MAX_CONTROLLERS: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Forest {
    /// The bridge's own domain comes first.
    pub(super) domains: Vec<Domain>,
    /// The partitions that have no accounts of this forest, such as its DNS zones.
    other_partitions: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Domain {
    /// In the form of [`dn::identity`].
    pub(super) dn: String,
    /// The `NetBIOS` name.
    pub(super) name: String,
    /// Whether it is the domain of the first server in `uris`, which counts as the bridge's.
    pub(super) is_own: bool,
    pub(super) controllers: Vec<LdapUri>,
    sid: Option<String>,
    dns_name: Option<String>,
}

/// A writable domain controller.
struct Controller {
    host: String,
    partitions: Vec<String>,
    is_in_other_site: bool,
}

impl Forest {
    pub(super) fn domain_of(&self, object: &str) -> Option<&Domain> {
        let wanted = dn::domain(object)?;
        self.domains.iter().find(|domain| domain.dn == wanted)
    }

    pub(super) fn has_partition(&self, dn: &str) -> bool {
        self.other_partitions.iter().chain(self.domains.iter().map(|domain| &domain.dn)).any(|known| known == dn)
    }
}

impl Domain {
    /// Returns whether an account with this SID can be in the domain. Built-in groups count only in the bridge's own.
    pub(super) fn may_have(&self, sid: &Sid) -> bool {
        self.is_own || self.sid.is_none() || self.has_issued(sid)
    }

    /// Returns the part of the domain that lies below `base_dn`, if any does.
    pub(super) fn part_below<'a>(&'a self, base_dn: &'a str) -> Option<&'a str> {
        if dn::domain(base_dn).as_ref() == Some(&self.dn) {
            return Some(base_dn);
        }
        dn::is_within(&self.dn, &dn::identity(base_dn)).then_some(&self.dn)
    }

    pub(super) fn has_issued(&self, sid: &Sid) -> bool {
        sid.to_string().rsplit_once('-').is_some_and(|(domain, _)| Some(domain) == self.sid.as_deref())
    }
}

impl LdapDirectory {
    pub(super) async fn read_forest(&self) -> Result<Forest, Unavailable> {
        // The global catalog lacks `nCName`, `nETBIOSName`, `dnsRoot` and `hasMasterNCs` (MS-ADA1 to MS-ADA3).
        let servers = self.servers.without_catalog();
        // The root DSE has the empty DN.
        let attributes = &["configurationNamingContext", "defaultNamingContext", "serverName"];
        let root = servers.search(&Search::object("", attributes)).await?.entries.pop();
        let root = root.unwrap_or_default();
        let answering = servers.current().await?;
        let configuration = root.text("configurationNamingContext")?.ok_or_else(|| Unavailable {
            reason: "the server reports no configurationNamingContext; check that it is an Active Directory server"
                .to_owned(),
        })?;
        let mut forest = read_partitions(&servers, configuration).await?;
        let listed = match forest.domains.len() {
            0 | 1 => Vec::new(),
            _ => read_controllers(&servers, configuration, root.text("serverName")?).await?,
        };
        let config = self.servers.config();
        let default = root.text("defaultNamingContext")?;
        let serves = |uri: &LdapUri, domain: &String| match listed.iter().find(|it| it.host == uri.host) {
            Some(controller) => controller.partitions.contains(domain),
            // An alias or an address stands for a server like the one that has answered, if that has one too.
            None if listed.iter().any(|it| it.host == answering.host) => {
                dn::domain(&config.base_dn).as_ref() == Some(domain)
            }
            None => dn::domain(default.unwrap_or(&config.base_dn)).as_ref() == Some(domain),
        };
        for domain in &mut forest.domains {
            domain.is_own = config.uris.first().is_some_and(|uri| serves(uri, &domain.dn));
            domain.controllers = config.uris.iter().filter(|uri| serves(uri, &domain.dn)).map(of_controller).collect();
            if domain.controllers.is_empty() {
                let hosts = listed.iter().filter(|it| it.partitions.contains(&domain.dn)).map(|it| &it.host);
                // The domain's own name comes last, because few certificates have it.
                let hosts = hosts.take(MAX_CONTROLLERS).chain(&domain.dns_name);
                domain.controllers = hosts.map(|host| LdapUri { host: host.clone(), ..answering.clone() }).collect();
            }
        }
        forest.domains.sort_by_key(|domain| !domain.is_own);
        Ok(forest)
    }
}

/// Reads the `crossRef` objects, of which only those of domains have a `NetBIOS` name (MS-ADTS 6.1.1.2.1.1).
async fn read_partitions(servers: &Arc<ServerPool>, configuration: &str) -> Result<Forest, Unavailable> {
    let search = Search {
        base: &format!("CN=Partitions,{configuration}"),
        scope: Scope::OneLevel,
        filter: &filter::class("crossRef"),
        attributes: &["nCName", "nETBIOSName", "dnsRoot", "Enabled"],
        control: Some(SearchControl::ExtendedNames),
    };
    let mut forest = Forest::default();
    for entry in servers.search(&search).await?.entries {
        let Some((sid, partition)) = entry.text("nCName")?.map(dn::split_extended) else { continue };
        match entry.text("nETBIOSName")? {
            Some(name) if entry.text("Enabled")? != Some("FALSE") => forest.domains.push(Domain {
                dn: dn::identity(partition),
                name: name.to_owned(),
                is_own: false,
                controllers: Vec::new(),
                sid: sid.map(str::to_owned),
                dns_name: host(&entry, "dnsRoot"),
            }),
            _ => forest.other_partitions.push(dn::identity(partition)),
        }
    }
    Ok(forest)
}

/// Returns the controllers, beginning with those in the site of the server object `near`. A server is a writable
/// controller if its child of the class `nTDSDSA` has `hasMasterNCs` (MS-ADTS 6.1.1.2.2.1.2.1.1).
async fn read_controllers(
    servers: &Arc<ServerPool>,
    configuration: &str,
    near: Option<&str>,
) -> Result<Vec<Controller>, Unavailable> {
    let search = Search {
        base: &format!("CN=Sites,{configuration}"),
        scope: Scope::Subtree,
        filter: &filter::or(&[filter::class("server"), filter::class("nTDSDSA")]),
        attributes: &["dNSHostName", "hasMasterNCs"],
        control: None,
    };
    let entries = servers.search(&search).await?.entries;
    let hosts: HashMap<_, _> = entries.iter().map(|it| (it.dn.as_str(), host(it, "dNSHostName"))).collect();
    let controller = |settings: &Entry| {
        let server = dn::parent(&settings.dn)?;
        let partitions = settings.values("hasMasterNCs").iter();
        Some(Controller {
            host: hosts.get(server)?.clone()?,
            partitions: partitions.map(|name| dn::identity(&String::from_utf8_lossy(name))).collect(),
            is_in_other_site: dn::parent(server) != near.and_then(dn::parent),
        })
    };
    let mut controllers: Vec<_> =
        entries.iter().filter_map(controller).filter(|it| !it.partitions.is_empty()).collect();
    controllers.sort_by_key(|it| (it.is_in_other_site, it.host.clone()));
    Ok(controllers)
}

/// Reads a host name, if it is one that `uris` could have.
fn host(entry: &Entry, attribute: &str) -> Option<String> {
    let name = String::from_utf8_lossy(entry.values(attribute).first()?);
    LdapUri::parse(&format!("ldaps://{name}")).ok().map(|uri| uri.host)
}
