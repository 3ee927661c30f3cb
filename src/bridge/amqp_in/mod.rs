//! Consumes deliveries from a broker and stores them for their destinations. `consumer` decides, `intake` does the I/O.

pub(super) mod consumer;
pub(super) mod task;
