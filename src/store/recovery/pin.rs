//! Lets another process read the file of an open store.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use redb::{ReadTransaction, ReadableDatabase};

use crate::store::engine_errors::catch_engine_panic;
use crate::store::{Store, StoreError};

type Slot = Mutex<Option<ReadTransaction>>;

/// Holds a read transaction, so that no page of the current or a later commit is overwritten. The file grows instead.
#[derive(Debug)]
pub(crate) struct Pin(Arc<Slot>);

impl Pin {
    /// Returns whether the pin is still active. It ends early if the store is closed, or reopened after an error.
    pub(crate) fn is_held(&self) -> bool {
        self.0.lock().is_some()
    }
}

/// The pins of one open database.
#[derive(Debug, Default)]
pub(in crate::store) struct Pins(Mutex<Vec<Weak<Slot>>>);

impl Pins {
    /// Ends all pins: a transaction that outlived its database would keep the file locked.
    pub(in crate::store) fn release(&self) {
        for slot in self.0.lock().drain(..).filter_map(|slot| slot.upgrade()) {
            slot.lock().take();
        }
    }
}

impl Store {
    /// Pins the current commit so that another process can read it. Fails while the store is being reopened.
    pub(crate) fn pin(&self) -> Result<Pin, StoreError> {
        let shared = &self.writer.shared;
        shared.look_for_file()?;
        let engine = shared.engine.read();
        let Some(engine) = engine.as_ref() else { return Err(shared.not_open()) };
        let transaction =
            catch_engine_panic(|| Ok(engine.get()?.begin_read()?)).map_err(|fault| shared.failed(&fault))?;
        let slot = Arc::new(Mutex::new(Some(transaction)));
        let mut pins = engine.pins.0.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(&slot));
        Ok(Pin(slot))
    }
}
