//! Former names of public types, kept so that programs written for a released version still compile.
//!
//! Each module here is re-exported, hidden from the documentation, by the module that had the names.

pub(crate) mod root {
    pub use crate::{
        BodyDecodeError as Unread, BodyEncodeError as Unwritten, BodyFormat as Form, DecodedBody as Read,
        EncodedBody as Written, OutputFormat as Wanted, TargetFormat as Target,
    };
}
