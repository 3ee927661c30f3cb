//! `mqbridge init`.

mod first_start;

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;
use msmq::wire::Guid;
use serde_json::json;

use super::configuration::{ConfigArgs, load_for_keys as load};
use super::context::{CommandContext, Exit, report_failure};
use super::output::{CommandOutput, conclude};
use crate::config::Config;
use crate::daemon::state::{LOST_FILE, give_store_to_bridge, note_replaced};
use crate::daemon::{STORE_FILE, require_finished_restore, store_options};
use crate::identity::{CreatedParts, Identity, KeyLock, configured_keys, repair_modes};
use crate::store::Store;
use crate::text::counted;

/// Arguments of `init`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct InitArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Adopt this GUID, which Active Directory has chosen. The bridge must be stopped and its queues empty
    #[arg(long, value_name = "GUID")]
    pub id: Option<Guid>,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Create the state only if the bridge has never had one. A container can run this before every start
    #[arg(long, conflicts_with = "id")]
    pub if_new: bool,
    /// With --if-new: record the identity in this file, outside the state directory. While the file exists, an empty
    /// state directory counts as lost, and the command fails
    #[arg(long, value_name = "FILE", requires = "if_new")]
    pub record: Option<PathBuf>,
}

/// Runs `mqbridge init`: creates the state directory, identity and key if they are missing. With `--id`, also adopts a
/// GUID that Active Directory assigned.
pub(crate) fn run(args: &InitArgs, context: &mut CommandContext<'_>) -> Exit {
    let config = match load(&args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    if args.if_new {
        return conclude(first_start::prepare(&config, args.record.as_deref(), context.now), args.json, context);
    }
    let repairs = repair_modes(&config.queue_manager.state_dir, &configured_keys(&config.keys));
    let changed = repairs.done.iter().map(|change| format!("changed the mode of {change}"));
    for line in changed.chain(repairs.errors) {
        // There is nowhere left to report a closed stderr.
        let _ = writeln!(context.err, "{line}");
    }
    let CommandOutput { mut text, mut json } = match make(&config, context.now) {
        Ok(said) => said,
        Err(why) => return report_failure(context, &why),
    };
    let mut exit = Exit::Done;
    if let Some(guid) = args.id {
        match adopt(&config, guid, context.now) {
            Ok(true) => {
                text += &["adopted identity ", &guid.to_string(), "\n"].concat();
                json["adopted"] = guid.to_string().into();
            }
            Ok(false) => {}
            Err(why) => exit = report_failure(context, &why),
        }
    }
    CommandOutput { text, json }.print(args.json, context.out);
    exit
}

fn make(config: &Config, now: Timestamp) -> Result<CommandOutput, String> {
    let state_dir = &config.queue_manager.state_dir;
    let key_file = config.keys.private_key_file.as_deref();
    require_finished_restore(state_dir).map_err(|error| error.to_string())?;
    let opened = Identity::open_or_create(state_dir, key_file, &mut rand::rng(), now);
    let (identity, made) = opened.map_err(|error| error.to_string())?;
    let CreatedParts { identity: new_identity, key: new_key } = made;
    note_replaced(state_dir, &identity, made).map_err(|error| format!("cannot write {LOST_FILE}: {error}"))?;
    // Create the store now, so that a missing store can later be recognised as lost.
    let store = state_dir.join(STORE_FILE);
    let new_store = !store.exists();
    if new_store {
        Store::open(&store, store_options(config)).map_err(|error| error.to_string())?;
    }
    if new_store || new_identity || new_key {
        give_store_to_bridge(state_dir)
            .map_err(|error| format!("cannot change the owner of {}: {error}", store.display()))?;
    }
    let done = |is_new: bool| if is_new { "made" } else { "kept" };
    let text = format!(
        "{} identity {} in {}\n{} key {}\n{} store {}\n",
        done(new_identity),
        identity.guid,
        state_dir.display(),
        done(new_key),
        identity.key_file.display(),
        done(new_store),
        store.display()
    );
    let json = json!({
        "guid": identity.guid.to_string(),
        "state_dir": state_dir,
        "key_file": identity.key_file,
        "store_file": store,
        "identity": done(new_identity),
        "key": done(new_key),
        "store": done(new_store),
    });
    Ok(CommandOutput::new(text, json))
}

/// Changes this queue manager's GUID. Returns `false` if it already has that GUID.
///
/// # Errors
/// Queued messages still refer to the old GUID, the bridge is running, or a file can't be read or written.
pub(crate) fn adopt(config: &Config, guid: Guid, now: Timestamp) -> Result<bool, String> {
    let state_dir = &config.queue_manager.state_dir;
    let _alone = KeyLock::wait(state_dir, KeyLock::COMMAND).map_err(|error| error.to_string())?;
    let key_file = config.keys.private_key_file.as_deref();
    let own = Identity::open(state_dir, key_file).map_err(|error| error.to_string())?.guid;
    if own == guid {
        return Ok(false);
    }
    if guid.is_null() {
        return Err("the null GUID is not a valid identity".to_owned());
    }
    let file = state_dir.join(STORE_FILE);
    // Keep the store locked until the identity is written, so that no bridge starts with the old one.
    let store = if file.exists() {
        let opened = Store::open(&file, store_options(config));
        Some(opened.map_err(|error| format!("{error}; the GUID can be changed only while no bridge runs"))?)
    } else {
        None
    };
    let waiting = store.as_ref().map_or(0, |store| store.total_depth().messages);
    let adopted = if waiting > 0 {
        Err(format!(
            "the GUID stays {own}: {} in the queues of the bridge belong to it. Wait until the queues are \
             empty, or empty them (mqbridge queue list), then run: mqbridge init --id {guid}",
            counted(waiting, "message")
        ))
    } else {
        Identity::adopt(state_dir, guid, &mut rand::rng(), now).map(drop).map_err(|error| error.to_string())
    };
    if let Some(store) = store {
        // The next start must see how the last run ended. Dropping the store waits for the close.
        drop(store.close(!store.follows_crash()));
    }
    adopted.map(|()| true)
}
