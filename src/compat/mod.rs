//! Former public names and paths, kept so that programs written for a released version still compile.
//!
//! Each module here is re-exported, hidden from the documentation, by the module that had the names. The crate itself
//! uses none of them.
#![allow(missing_docs, reason = "hidden from the documentation")]

pub mod cli;
pub(crate) mod names;

pub(crate) mod admin {
    pub mod commands {
        pub use crate::commands::check::run as run_check;
        pub use crate::commands::directory::run_directory;
        pub use crate::commands::send::run as run_send;
        pub use crate::commands::status::run as run_status;
    }
    pub mod decoding {
        pub use crate::commands::decode::run as run_decode;
    }
    pub mod describe {
        pub use crate::commands::decode::capture;
        pub use crate::commands::decode::inspection::DecodeOptions as Looking;
        pub use crate::commands::decode::packets::{
            Content, DecodeInputError as NotPackets, DecodedRange as Piece, decode_file, in_words, packet_to_json,
            ping_to_json,
        };
    }
    pub mod domain {
        pub use crate::commands::directory::domain::{check_domain, check_domain_online, run_show};
    }
    pub mod explaining {
        pub use crate::commands::route::run as run_route;
    }
    pub mod registering {
        pub use crate::commands::directory::register::run as run_register;
        pub use crate::commands::directory::verify::run as run_verify;
    }
    pub mod send {
        pub use crate::commands::send::client::{Mode, SendError, SendRequest, Sent, send};
    }
    pub mod status {
        pub use crate::commands::status::{render, render_keys};
    }
}

pub(crate) mod admin_queues {
    pub mod commands {
        pub use crate::commands::queue::run as run_queue;
    }
}

pub(crate) mod admin_reload {
    pub use crate::commands::reload::run as run_reload;
}
