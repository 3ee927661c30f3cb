//! The MSMQ session and ping ports. They close while the bridge cannot acknowledge anything, so that senders fail over
//! to another bridge.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use msmq::net::{
    Clock, LinkSettings, ListenError, Listener, PingResponder, SessionHandler, Sessions, Stop, StopSwitch,
};
use tokio::task::JoinSet;

use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::services::live::Reloadable;
use crate::config::QueueManagerConfig;

/// How often broker connections are checked, and a port that is in use is retried.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long all brokers may be unreachable before the ports close. A failover to another node takes less.
const GRACE: Duration = Duration::from_secs(2);
const CUT_OFF: &str = "all routes from MSMQ have acknowledge = \"confirmed\", and none reaches its broker";

/// The state of the MSMQ ports, for status reports.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PortState {
    /// The addresses on which sessions are currently accepted.
    pub(crate) listen: Vec<String>,
    /// Why the ports are closed, if they are.
    pub(crate) closed: Option<String>,
}

impl PortState {
    fn open(listen: &[SocketAddr]) -> Self {
        Self { listen: listen.iter().map(ToString::to_string).collect(), closed: None }
    }

    fn closed(why: &str) -> Self {
        Self { listen: Vec::new(), closed: Some(format!("the MSMQ ports are closed: {why}")) }
    }
}

/// The dependencies needed to serve sessions on the ports.
pub(crate) struct ListenerContext {
    pub(crate) clock: Clock,
    pub(crate) settings: LinkSettings,
    pub(crate) reception: Arc<dyn SessionHandler>,
    pub(crate) sessions: Sessions,
}

/// Ports that are open and not served yet.
pub(crate) struct Ports {
    sockets: Sockets,
    keeper: PortSupervisor,
}

impl Ports {
    pub(crate) fn open(manager: &QueueManagerConfig) -> Result<Self, ListenError> {
        let sockets = Sockets::bind(&manager.listen, &manager.ping)?;
        let listen: Vec<_> = sockets.listeners.iter().map(Listener::address).collect();
        let ping = sockets.responders.iter().map(PingResponder::address).collect();
        Ok(Self { sockets, keeper: PortSupervisor { state: Reloadable::new(PortState::open(&listen)), listen, ping } })
    }

    pub(crate) fn state(&self) -> Reloadable<PortState> {
        self.keeper.state.clone()
    }

    /// Serves until `stop`. The task ends earlier only if a listener ends unexpectedly.
    pub(crate) fn serve(
        self,
        service: ListenerContext,
        active_routes: Reloadable<ActiveRoutes>,
        stop: &Stop,
    ) -> JoinSet<()> {
        let serving = self.sockets.serve(&service);
        JoinSet::from_iter([self.keeper.run(serving, service, active_routes, stop.clone())])
    }
}

struct Sockets {
    listeners: Vec<Listener>,
    responders: Vec<PingResponder>,
}

impl Sockets {
    fn bind(listen: &[SocketAddr], ping: &[SocketAddr]) -> Result<Self, ListenError> {
        Ok(Self { listeners: Listener::bind_all(listen)?, responders: PingResponder::bind_all(ping)? })
    }

    fn serve(self, ListenerContext { clock, settings, reception, sessions }: &ListenerContext) -> ListenerTasks {
        let (switch, closing) = StopSwitch::new();
        let mut tasks = JoinSet::new();
        for listener in self.listeners {
            tracing::info!(event = "listening", address = %listener.address(), protocol = "tcp", "listening for MSMQ senders");
            tasks.spawn(listener.run(*clock, *settings, Arc::clone(reception), sessions.clone(), closing.clone()));
        }
        for responder in self.responders {
            tracing::info!(event = "listening", address = %responder.address(), protocol = "udp", "ready for pings");
            tasks.spawn(responder.run(*clock, settings.session.local, sessions.clone(), closing.clone()));
        }
        ListenerTasks { tasks, switch }
    }
}

struct ListenerTasks {
    tasks: JoinSet<()>,
    switch: StopSwitch,
}

impl ListenerTasks {
    /// Closes the ports and the sessions that came through them.
    async fn close(mut self) {
        self.switch.stop();
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Closes and reopens the ports. It keeps the addresses as first bound, including ports that the system assigned.
struct PortSupervisor {
    listen: Vec<SocketAddr>,
    ping: Vec<SocketAddr>,
    state: Reloadable<PortState>,
}

impl PortSupervisor {
    async fn run(
        self,
        mut serving: ListenerTasks,
        service: ListenerContext,
        active_routes: Reloadable<ActiveRoutes>,
        mut stop: Stop,
    ) {
        loop {
            let is_cut_off = tokio::select! {
                () = cut_off(&active_routes, service.clock) => true,
                Some(_) = serving.tasks.join_next() => false,
                () = stop.requested() => false,
            };
            if !is_cut_off {
                return serving.close().await;
            }
            tracing::warn!(
                event = "ports_closed",
                reason = CUT_OFF,
                "closing the MSMQ ports; senders keep their messages or fail over to another bridge -> restore the \
                 connection to the broker, and the ports reopen by themselves"
            );
            serving.close().await;
            serving = tokio::select! {
                biased;
                () = stop.requested() => return,
                sockets = self.reopen(&active_routes, service.clock) => sockets.serve(&service),
            };
            self.state.replace(PortState::open(&self.listen));
        }
    }

    async fn reopen(&self, active_routes: &Reloadable<ActiveRoutes>, clock: Clock) -> Sockets {
        loop {
            if active_routes.now().is_cut_off() {
                self.state.replace(PortState::closed(CUT_OFF));
            } else {
                match Sockets::bind(&self.listen, &self.ping) {
                    Ok(sockets) => return sockets,
                    Err(error) => self.not_opened(&error),
                }
            }
            clock.sleep(CHECK_INTERVAL).await;
        }
    }

    fn not_opened(&self, error: &ListenError) {
        let state = PortState::closed(&error.to_string());
        if *self.state.now() != state {
            tracing::warn!(event = "ports_closed", reason = %error, "the bridge cannot reopen a port, and keeps \
                trying -> find the program that has the port with ss -lntup, and stop it if it should not run");
            self.state.replace(state);
        }
    }
}

/// Resolves once no route has reached its broker for longer than the grace period.
async fn cut_off(active_routes: &Reloadable<ActiveRoutes>, clock: Clock) {
    let mut lasted = Duration::ZERO;
    while lasted <= GRACE {
        clock.sleep(CHECK_INTERVAL).await;
        lasted = if active_routes.now().is_cut_off() { lasted + CHECK_INTERVAL } else { Duration::ZERO };
    }
}
