//! The faults of routes and destinations that the store causes.

use connector_api::{Fault, FaultKind};

use super::disk_watch::DISK_HUNG;
use crate::store::StoreError;

const CHECK_DISK: &str = "check the disk of state_dir";

/// Describes an error without numbers that change with every attempt: each change would be logged. A full queue is an
/// outgoing one.
pub(crate) fn store_fault(error: &StoreError) -> Fault {
    match error {
        StoreError::QueueFull { quota, .. } => {
            let cause = "the outgoing queue is full";
            Fault::new(FaultKind::Destination, cause, "find out why the destination is slow, or raise to.quota")
                .because(format!("{cause}: it has reached to.quota ({quota} bytes)"))
        }
        StoreError::Full { quota, .. } => {
            full_store().because(format!("the store is full: [store] quota allows {quota} bytes"))
        }
        StoreError::VolumeFull { reserve, .. } => {
            let cause = "the volume of the store is nearly full";
            Fault::new(FaultKind::Disk, cause, "free space on it")
                .because(format!("{cause}: the last {reserve} bytes are reserved for removals"))
        }
        StoreError::Disk(_) | StoreError::Unreadable { .. } => disk_fault(&error.to_string()),
        StoreError::Missing(_) => Fault::plain(FaultKind::Disk, error.to_string()),
        other => Fault::plain(FaultKind::Other, other.to_string()),
    }
}

pub(crate) fn full_store() -> Fault {
    Fault::new(
        FaultKind::Other,
        "the store has reached [store] quota",
        "mqbridge queue list shows what fills it; repair the route whose queue does not drain, or raise the quota",
    )
}

pub(crate) fn hung_disk() -> Fault {
    disk_fault(DISK_HUNG)
}

pub(crate) fn disk_fault(cause: &str) -> Fault {
    Fault::new(FaultKind::Disk, cause, CHECK_DISK).because(cause)
}
