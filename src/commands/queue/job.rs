//! What the subcommands of `queue` that select messages have in common.

use crate::admin::queues::order::QueueOrder;
use crate::commands::context::CommandContext;

pub(super) struct QueueJob {
    pub(super) order: QueueOrder,
    pub(super) json: bool,
}

impl QueueJob {
    /// Says so if the conditions have selected nothing. On standard error, so that programs can parse standard output.
    pub(super) fn report_no_match(&self, matched: u64, context: &mut CommandContext<'_>) {
        if matched == 0 && !self.order.conditions.is_empty() {
            let text = "no message matches --where; mqbridge queue peek shows the values that it compares";
            let _ = writeln!(context.err, "mqbridge: {text}");
        }
    }

    /// Like `report_no_match`, but also explains an empty result that could be mistaken for an empty queue.
    pub(super) fn report_nothing_read(&self, read: u64, context: &mut CommandContext<'_>) {
        self.report_no_match(read, context);
        if read == 0 && self.order.conditions.is_empty() && !self.order.queue.contains(['\\', ';']) {
            let text = "no messages; mqbridge queue failed counts the failed ones, and queue list also those that wait";
            let _ = writeln!(context.err, "mqbridge: {text}");
        }
    }
}
