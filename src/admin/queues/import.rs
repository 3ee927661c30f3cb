//! Receives the records of `queue import`, and stores them in batches.

use serde_json::{Value, json};

use super::{Failure, record, so_far};
use crate::admin::socket::{JsonLines, MAX_LINE};
use crate::bridge::{Import, ImportCounts, QueueAdmin, QueueError, Record};

/// The most records, and bytes, imported in one batch.
const BATCH: usize = 64;
const BATCH_BYTES: usize = 4 << 20;

/// The imports of one request: one for each run of records that go to the same queue.
struct Imports<'a> {
    queues: &'a QueueAdmin,
    current: Option<(String, Import)>,
    batch: Vec<Record>,
    /// The sum of the imports before the current one.
    earlier: ImportCounts,
}

/// Imports into the queue `name`. If that is a route or a group of failed messages, each record returns to the queue that
/// it was exported from.
pub(super) async fn run(queues: &QueueAdmin, name: &str, lines: &mut JsonLines) -> Result<Value, Failure> {
    let mut imports = Imports { queues, current: None, batch: Vec::new(), earlier: ImportCounts::default() };
    match imports.receive(name, lines).await {
        Ok(()) => {
            let mut result = json!(imports.counts());
            result["returned"] = imports.current.is_some_and(|(queue, _)| queue != name).into();
            Ok(result)
        }
        Err(Failure::Socket(error)) => Err(error.into()),
        Err(why) => Err(so_far(&why, imports.counts().messages, "imported")),
    }
}

impl Imports<'_> {
    async fn receive(&mut self, name: &str, lines: &mut JsonLines) -> Result<(), Failure> {
        let (is_group, invalid) = (self.queues.is_group(name), |why: &str| Failure::Other(why.to_owned()));
        if !is_group {
            self.switch_to(name).await?;
        }
        loop {
            let line = lines.receive_more().await?.ok_or_else(|| invalid("the end marker is missing"))?;
            if line.len() as u64 > MAX_LINE {
                return Err(invalid("a record is too long"));
            }
            if is_end(&line) {
                return Ok(self.flush().await?);
            }
            let (record, queue) = record::read_with_queue(&line).map_err(|why| invalid(&format!("a line {why}")))?;
            drop(line);
            self.switch_to(queue.as_deref().filter(|_| is_group).unwrap_or(name)).await?;
            self.batch.push(record);
            if self.batch.len() >= BATCH || self.batch.iter().map(|it| it.frame.len()).sum::<usize>() >= BATCH_BYTES {
                self.flush().await?;
            }
        }
    }

    async fn switch_to(&mut self, name: &str) -> Result<(), QueueError> {
        if self.current.as_ref().is_none_or(|(current, _)| current != name) {
            self.flush().await?;
            let next = self.queues.begin_import(name)?;
            self.earlier = self.counts();
            self.current = Some((name.to_owned(), next));
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), QueueError> {
        match &mut self.current {
            Some((_, import)) => import.put(std::mem::take(&mut self.batch)).await,
            None => Ok(()),
        }
    }

    fn counts(&self) -> ImportCounts {
        let (earlier, now) = (self.earlier.clone(), self.current.as_ref().map(|(_, import)| import.imported().clone()));
        let now = now.unwrap_or_default();
        ImportCounts {
            messages: earlier.messages + now.messages,
            bytes: earlier.bytes + now.bytes,
            duplicates: earlier.duplicates + now.duplicates,
            unfit: earlier.unfit + now.unfit,
            unfit_reason: earlier.unfit_reason.or(now.unfit_reason),
        }
    }
}

fn is_end(line: &[u8]) -> bool {
    // No record is this short, and a long one is not parsed twice.
    line.len() < 64 && serde_json::from_slice::<Value>(line).is_ok_and(|value| value == json!({ "end": true }))
}
