//! Re-exports of [`crate::commands`] under its former paths, for compatibility.

mod bare_config;

pub use self::bare_config::{check, load, load_to_run, load_without_directory, read};
pub use crate::commands::check::{CheckArgs, add_problems};
pub use crate::commands::completions::{CompletionsArgs, run as completions};
pub use crate::commands::configuration::{ConfigArgs, JsonArgs, control_socket, show};
pub use crate::commands::context::{CommandContext as Surroundings, Exit};
pub use crate::commands::decode::DecodeArgs;
pub use crate::commands::directory::domain::{DomainEntries as FoundInDomain, show_domain, survey_line};
pub use crate::commands::directory::file::{AddCertArgs, AddMachineArgs, DirectoryFileCommand, directory};
pub use crate::commands::directory::{DirectoryArgs, DirectoryCommand};
pub use crate::commands::id::run as id;
pub use crate::commands::init::{InitArgs, adopt, run as init};
pub use crate::commands::key::{KeyArgs, KeyCommand, NewKeyArgs, RetireArgs, run as key};
pub use crate::commands::man::{ManualArgs, run as manual};
pub use crate::commands::output::{CommandOutput as Said, print_json, said_as_json};
pub use crate::commands::queue::{MoveArgs, PeekArgs, PurgeArgs, QueueArgs, QueueCommand, QueueFileArgs};
pub use crate::commands::reload::ReloadArgs;
pub use crate::commands::route::{ExplainArgs, ImportArgs, Names, RouteArgs, RouteCommand};
pub use crate::commands::run::RunArgs;
pub use crate::commands::send::{BodyAs, Delivery, EncryptWith, Lifetime, SendArgs, SignWith};
pub use crate::commands::status::StatusArgs;
pub use crate::commands::version::{COMMIT, RELEASE, VERSION, VersionArgs, run as version};
pub use crate::commands::{Cli, Command, parse};
pub use crate::daemon::configuration::references::route_warning;
pub use register::{LoginArgs, ObjectArgs, RegisterArgs, VerifyArgs};

/// `directory register` and `directory verify`.
pub mod register {
    pub use crate::commands::directory::register::{RegisterArgs, print_ldif};
    pub use crate::commands::directory::registration::{LoginArgs, ObjectArgs};
    pub use crate::commands::directory::verify::VerifyArgs;
}
