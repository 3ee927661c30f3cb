//! Parses the file that `windows/inventory.ps1` writes, even if PowerShell or Notepad has saved it again.

use std::path::Path;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::config::reading::file_error::FileError;
use crate::config::reading::files::read_at_most;

/// Why an inventory file is unusable. The messages are worded to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum InventoryError {
    #[error(transparent)]
    Read(#[from] FileError),
    #[error("is not a file of inventory.ps1: {0}")]
    Content(#[from] serde_path_to_error::Error<serde_json::Error>),
    #[error("is not a file of inventory.ps1: {0}")]
    TrailingData(#[from] serde_json::Error),
}

/// Maximum file size: enough for several thousand queues in UTF-16 with PowerShell's deep indentation.
const LARGEST: u64 = 32 << 20;

#[derive(Deserialize)]
#[serde(expecting = "an object with machine and queues")]
pub(super) struct Inventory {
    pub(super) machine: String,
    #[serde(deserialize_with = "list")]
    pub(super) queues: Vec<Queue>,
    #[serde(default, deserialize_with = "list")]
    pub(super) outgoing: Vec<InventoryOutgoingQueue>,
    /// Items that the script could not read.
    #[serde(default, deserialize_with = "list")]
    pub(super) problems: Vec<String>,
}

#[derive(Deserialize)]
#[serde(expecting = "a queue")]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of the queue")]
pub(super) struct Queue {
    pub(super) name: String,
    pub(super) private: bool,
    pub(super) transactional: bool,
    pub(super) authenticate: bool,
    pub(super) privacy: Privacy,
    pub(super) quota_kib: Option<u32>,
    pub(super) journal: bool,
    pub(super) journal_quota_kib: Option<u32>,
    pub(super) multicast: Option<String>,
    pub(super) messages: Option<u64>,
    #[serde(default, deserialize_with = "list")]
    pub(super) access: Vec<AccessEntry>,
}

/// `System.Messaging.EncryptionRequired`.
#[derive(Clone, Copy, Deserialize)]
pub(super) enum Privacy {
    None,
    Optional,
    Body,
}

#[derive(Deserialize)]
#[serde(expecting = "an entry of an access list (ConvertTo-Json needs -Depth 6)")]
pub(super) struct AccessEntry {
    pub(super) sid: String,
    pub(super) name: Option<String>,
    /// `System.Security.AccessControl.AceType`.
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// The access mask. .NET writes it signed, so it is negative if the highest bit is set.
    pub(super) mask: i64,
}

#[derive(Deserialize)]
#[serde(expecting = "an outgoing queue")]
pub(super) struct InventoryOutgoingQueue {
    pub(super) destination: String,
    pub(super) messages: Option<u64>,
}

impl Inventory {
    /// Reads an inventory file.
    pub(super) fn read(path: &Path) -> Result<Self, InventoryError> {
        let text = read_at_most(path, LARGEST)?;
        let mut json = serde_json::Deserializer::from_str(&text);
        let inventory = serde_path_to_error::deserialize(&mut json)?;
        json.end()?;
        Ok(inventory)
    }
}

impl Queue {
    pub(super) fn path(&self) -> String {
        if self.private { format!("private$\\{}", self.name) } else { self.name.clone() }
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        [self.name.to_lowercase(), self.path().to_lowercase()].contains(&name.to_lowercase())
    }
}

/// PowerShell writes a list of one as its element, an empty one as null or `{}`, and some as `{"value": […], "Count": 2}`.
fn list<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let mut value = Value::deserialize(deserializer)?;
    let elements = match value.get_mut("value").map(Value::take).unwrap_or(value) {
        Value::Array(elements) => elements,
        Value::Null => Vec::new(),
        Value::Object(fields) if fields.is_empty() => Vec::new(),
        only => vec![only],
    };
    let read = |(element, number): (Value, u64)| {
        serde_path_to_error::deserialize(element).map_err(|error| D::Error::custom(format!("entry {number}: {error}")))
    };
    elements.into_iter().zip(1..).map(read).collect()
}
