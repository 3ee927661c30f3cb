//! Parses the names of queues, machines and routing keys.

pub(super) mod address;
pub(crate) mod machine_address;
pub(super) mod name_doubts;
pub(crate) mod own_names;
pub(super) mod pasted_address;
pub(crate) mod queue_name;
pub(crate) mod queue_name_error;
pub(crate) mod reply_to;
pub(super) mod routing_key;
pub(crate) mod wcf_address;
