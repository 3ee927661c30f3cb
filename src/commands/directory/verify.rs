//! `mqbridge directory verify`.

use clap::Args;
use serde_json::json;

use super::error::RegistrationError;
use super::foreign::ForeignRegistrationOptions;
use super::registration::{
    LoginArgs, ObjectArgs, PreparedRegistration, choices, computer_dn, needs_reader, open, prepare, unread, warn,
};
use crate::commands::configuration::{ConfigArgs, load_using};
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{print_json, write_escaped};
use crate::config::{Config, Secret};
use crate::directory::registration::{Finding, report, signed_messages, signing};

/// Arguments of `directory verify`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct VerifyArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Options that select the directory object.
    #[command(flatten)]
    pub object: ObjectArgs,
    /// The login that reads the directory.
    #[command(flatten)]
    pub login: LoginArgs,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Runs `mqbridge directory verify`.
pub(crate) async fn run(args: &VerifyArgs, context: &mut CommandContext<'_>) -> Exit {
    let config = match load_using(&[Secret::Directory, Secret::PrivateKeys], &args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    let outcome = verify(&config, args, context).await;
    outcome.unwrap_or_else(|failure| failure.report(context))
}

async fn verify(
    settings: &Config,
    args: &VerifyArgs,
    context: &mut CommandContext<'_>,
) -> Result<Exit, RegistrationError> {
    let config = &settings.own_machine();
    needs_reader(&args.object)?;
    let registrar = open(config, &args.object, &args.login).await?;
    let computer_dn = computer_dn(&registrar, config, &args.object).await?;
    let mut found = registrar.find(&computer_dn).await.map_err(RegistrationError::Ldap)?;
    let choices = choices(computer_dn, false, &args.object, Vec::new());
    let PreparedRegistration { registration, own, published, mut notes, .. } = prepare(config, &args.object, &choices)?;
    // The bridge ignores the directory object of such a queue, but accepts messages sent to its GUID.
    let unlisted = config.routes.iter().filter(|route| !route.from.in_directory);
    let served: Vec<_> = unlisted.map(|route| Some(route.from.guid_at(own))).collect();
    found.queues.retain(|queue| !served.contains(&queue.guid()));
    let (unread, unknown) = unread(config, &published).await;
    notes.extend(unknown);
    let signers = registrar.signers().await;
    if signers == Ok(0) && found.computer.is_none() {
        notes.push(registrar.nothing_below_base());
    }
    warn(&notes, context);
    let mut findings = vec![signing(&registration, signers)];
    findings.extend(report(&registration, &found, own, &unread));
    findings.extend(signed_messages(settings, &found));
    let foreign = ForeignRegistrationOptions { object: &args.object, own, create_computer: false, sites: &[] };
    findings.extend(foreign.findings(settings, &registrar).await?);
    let is_good = findings.iter().all(|finding| finding.is_good);
    let exit = if is_good { Exit::Done } else { Exit::Failed };
    if args.json {
        let finding =
            |finding: &Finding| json!({ "good": finding.is_good, "text": finding.text, "next": finding.next });
        let findings: Vec<_> = findings.iter().map(finding).collect();
        let shown = json!({ "server": registrar.server().to_string(), "good": is_good, "findings": findings });
        let _ = print_json(&shown, context.out);
        return Ok(exit);
    }
    let _ = write_escaped!(context.out, "Windows senders, according to {}:", registrar.server());
    for finding in &findings {
        let mark = if finding.is_good { "ok " } else { "NO " };
        let _ = write_escaped!(context.out, "{mark} {}", finding.text);
    }
    Ok(exit)
}
