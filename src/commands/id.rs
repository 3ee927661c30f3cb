//! `mqbridge id`.

use std::io::Write;

use serde_json::json;

use super::configuration::{JsonArgs, load_for_keys as load};
use super::context::{CommandContext, Exit, report_failure};
use super::output::CommandOutput;
use crate::identity::{Identity, IdentityCard, IdentityError, PrivateKeys};

/// Runs `mqbridge id`, which prints this queue manager's GUID, names and public keys.
pub(crate) fn run(args: &JsonArgs, context: &mut CommandContext<'_>) -> Exit {
    let config = match load(&args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    let opened = Identity::open(&config.queue_manager.state_dir, config.keys.private_key_file.as_deref());
    let card = opened.and_then(|identity| {
        let keys = PrivateKeys::open(&identity, &config.queue_manager.state_dir, &config.keys)?;
        let path = identity.key_file.clone();
        identity.card(&config.queue_manager, &keys).map_err(|why| IdentityError::Key { path, why })
    });
    match card {
        Ok(card) => {
            show(&card, args.json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

fn show(card: &IdentityCard, as_json: bool, out: &mut dyn Write) {
    CommandOutput::new(card.to_string(), json!(card)).print(as_json, out);
}
