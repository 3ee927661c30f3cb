//! A connector wrapper that stays connected but delays the start of routes until the test allows it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use connector_api::memory::MemoryConnector;
use connector_api::{BrokerEntity, Connector, Fault, Inlet, InletOptions, Outlet, OutletOptions, Status};
use futures_util::future::BoxFuture;
use tokio::sync::{Barrier, watch};

/// What all connectors of a setup share.
#[derive(Debug)]
pub(crate) struct ConnectorGate {
    pub(crate) is_open: watch::Sender<bool>,
    /// How often each route has started.
    begun: Mutex<BTreeMap<String, usize>>,
    /// If set, each connector waits at this barrier before it closes.
    pub(crate) closing: Mutex<Option<Arc<Barrier>>>,
    closed: AtomicUsize,
}

#[derive(Debug)]
pub(crate) struct GatedConnector {
    pub(crate) inner: MemoryConnector,
    pub(crate) gate: Arc<ConnectorGate>,
}

impl ConnectorGate {
    pub(crate) fn open() -> Arc<Self> {
        Arc::new(Self {
            is_open: watch::Sender::new(true),
            begun: Mutex::default(),
            closing: Mutex::default(),
            closed: AtomicUsize::new(0),
        })
    }

    /// Returns the number of closed connectors.
    pub(crate) fn closed(&self) -> usize {
        self.closed.load(Ordering::Relaxed)
    }

    pub(crate) fn begun(&self, route: &str) -> usize {
        self.begun.lock().unwrap().get(route).copied().unwrap_or_default()
    }
}

impl Connector for GatedConnector {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.inner.status()
    }

    fn inlet_status(&self) -> watch::Receiver<Status> {
        self.inner.inlet_status()
    }

    fn begin(&self, route: &str) {
        *self.gate.begun.lock().unwrap().entry(route.to_owned()).or_default() += 1;
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        Box::pin(async move {
            self.gate.is_open.subscribe().wait_for(|is_open| *is_open).await.unwrap();
            self.inner.outlet(options).await
        })
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        self.inner.inlet(options)
    }

    fn probe(&self, timeout: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.inner.probe(timeout)
    }

    fn missing<'a>(
        &'a self,
        wanted: &'a [BrokerEntity],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        self.inner.missing(wanted, timeout)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let closing = self.gate.closing.lock().unwrap().clone();
            if let Some(all) = closing {
                all.wait().await;
            }
            self.inner.close().await;
            self.gate.closed.fetch_add(1, Ordering::Relaxed);
        })
    }
}
