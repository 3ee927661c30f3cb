//! Consumes deliveries from a broker and stores them for their destinations. `consumer` decides, `intake` does the I/O.

pub(crate) mod consumer;
pub(crate) mod task;
