//! The administrative interfaces of a running bridge: the control socket, the HTTP port with its status page, and the
//! reload report.

pub mod http;
pub mod page;
pub(crate) mod pin;
pub mod queues;
pub mod reload;
pub mod socket;
pub(crate) mod stored_names;
pub(crate) mod tap;
mod turn;

// Former public paths of the commands, kept for compatibility.

#[doc(hidden)]
pub mod commands {
    pub use crate::commands::check::run as run_check;
    pub use crate::commands::directory::run_directory;
    pub use crate::commands::send::run as run_send;
    pub use crate::commands::status::run as run_status;
}
#[doc(hidden)]
pub mod decoding {
    pub use crate::commands::decode::run as run_decode;
}
#[doc(hidden)]
pub mod describe {
    pub use crate::commands::decode::capture;
    pub use crate::commands::decode::evidence::Looking;
    pub use crate::commands::decode::packets::{
        Content, NotPackets, Piece, decode_file, in_words, packet_to_json, ping_to_json,
    };
}
#[doc(hidden)]
pub mod domain {
    pub use crate::commands::directory::domain::{check_domain, check_domain_online, run_show};
}
#[doc(hidden)]
pub mod explaining {
    pub use crate::commands::route::run as run_route;
}
#[doc(hidden)]
pub mod registering {
    pub use crate::commands::directory::register::run as run_register;
    pub use crate::commands::directory::verify::run as run_verify;
}
#[doc(hidden)]
pub mod send {
    pub use crate::commands::send::client::{Mode, SendError, SendRequest, Sent, send};
}
#[doc(hidden)]
pub mod status {
    pub use crate::commands::status::{render, render_keys};
}
