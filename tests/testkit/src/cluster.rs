use std::thread;

use crate::boot_slot::{Boot, BootSlot};
use crate::broker::port;
use crate::{BrokerOptions, PortBlock, PrivateBroker, Release, TestkitError};

/// A private cluster. Each node is a [`PrivateBroker`] that can be killed, paused and restarted while the majority keeps
/// running.
#[derive(Debug)]
pub struct PrivateCluster {
    nodes: Vec<PrivateBroker>,
    names: Vec<String>,
}

impl PrivateCluster {
    /// The smallest cluster that survives the loss of one node.
    pub const SIZE: usize = 3;

    /// Starts nodes of the newest RabbitMQ, which then form the cluster.
    pub fn running() -> Result<Self, TestkitError> {
        Self::running_with(&BrokerOptions { release: Some(Release::Newest), ..BrokerOptions::default() })
    }

    /// Starts nodes with these options, which then form the cluster.
    pub fn running_with(options: &BrokerOptions) -> Result<Self, TestkitError> {
        let ports = (0..Self::SIZE).map(|_| PortBlock::claim()).collect::<Result<Vec<_>, _>>()?;
        let peers = Peers::at(&ports)?;
        let nodes = ports.into_iter().map(|ports| PrivateBroker::one_of(&peers, ports, options.clone()));
        let cluster = Self { nodes: nodes.collect::<Result<Vec<_>, _>>()?, names: peers.names };
        // All nodes use the first node's port mapper.
        cluster.nodes.iter().take(1).try_for_each(PrivateBroker::map_ports)?;
        // The nodes share one slot, because each may wait for the others.
        let slot = BootSlot::claim(Boot::First)?;
        thread::scope(|scope| {
            let starting: Vec<_> = cluster.nodes.iter().map(|node| scope.spawn(|| node.start_in(&slot))).collect();
            starting
                .into_iter()
                .try_for_each(|start| start.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })?;
        Ok(cluster)
    }

    /// Returns the nodes, always in the same order.
    pub fn nodes(&self) -> &[PrivateBroker] {
        &self.nodes
    }

    /// Partitions a node from the others, while clients can still reach it. The node is made to expect a wrong Erlang
    /// cookie from them, so no firewall is needed.
    pub fn cut_off(&self, node: usize) -> Result<(), TestkitError> {
        self.for_each_other(node, "erlang:set_cookie(Other, node()), erlang:disconnect_node(Other)")
    }

    /// Ends the partition that [`cut_off`](Self::cut_off) started.
    pub fn rejoin(&self, node: usize) -> Result<(), TestkitError> {
        self.for_each_other(node, "erlang:set_cookie(Other, erlang:get_cookie()), net_adm:ping(Other)")
    }

    /// Evaluates Erlang expressions on a node, once with each other node bound to `Other`.
    fn for_each_other(&self, node: usize, expressions: &str) -> Result<(), TestkitError> {
        let code = format!("[begin {expressions} end || Other <- ['{}'] -- [node()]].", self.names.join("', '"));
        self.nodes[node].rabbitmqctl(&["eval", &code]).map(drop)
    }
}

/// The settings that the nodes of a cluster share. A single node is a cluster of one.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    /// The Erlang cookie: the secret with which the nodes authenticate each other.
    pub(crate) cookie: String,
    /// The port of `epmd`, which maps node names to ports.
    pub(crate) port_mapper: u16,
    pub(crate) names: Vec<String>,
}

impl Peers {
    /// Creates the settings for one node in each port block. The port mapper uses the first block.
    pub(crate) fn at(ports: &[PortBlock]) -> Result<Self, TestkitError> {
        let port_mapper = ports.first().map_or(0, |first| first.port(port::EPMD));
        Ok(Self { cookie: cookie()?, port_mapper, names: ports.iter().map(name).collect() })
    }

    /// Returns the configuration lines with which a node discovers the others at its first start.
    pub(crate) fn configuration(&self) -> Vec<String> {
        if self.names.len() < 2 {
            return Vec::new();
        }
        let names = (1..).zip(&self.names);
        names.map(|(number, name)| format!("cluster_formation.classic_config.nodes.{number} = {name}")).collect()
    }
}

/// Returns the Erlang name of the node with these ports.
pub(crate) fn name(ports: &PortBlock) -> String {
    format!("mqb{}@localhost", ports.port(port::AMQP))
}

fn cookie() -> Result<String, TestkitError> {
    use std::io::Read;
    let (mut secret, random) = ([0; 16], "/dev/urandom");
    std::fs::File::open(random)
        .and_then(|mut file| file.read_exact(&mut secret))
        .map_err(TestkitError::file("reading", random))?;
    Ok(format!("{:032x}", u128::from_le_bytes(secret)))
}
