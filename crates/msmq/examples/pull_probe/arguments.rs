//! The command line and the account.

use std::path::PathBuf;

use msmq::wire::{DirectName, FormatName, QueuePath};

pub(super) const USAGE: &str = "\
usage: pull_probe (--save FOLDER | --logins-only) [--host HOST] [--mapper-port PORT] --test-queue NAME...

Saves each message of the test queues in FOLDER and DELETES it from its queue. Send at least two to each queue first.
Only private queues whose names begin with mqbridge-test are accepted. --logins-only takes no message.
--host is the address to connect to, if it is not the machine in NAME.

It logs in with NTLM as MSMQ_USER with MSMQ_PASSWORD from the environment; without them it reads anonymously.
Exit codes: 0 the machine behaves as mqbridge needs, 1 a line says FAILED, 2 wrong arguments.

example: pull_probe --save packets --test-queue 'DIRECT=OS:win01\\private$\\mqbridge-test'";

const TEST_PREFIX: &str = "mqbridge-test";

pub(super) struct Arguments {
    pub(super) queues: Vec<TestQueue>,
    /// `None` with `--logins-only`.
    pub(super) folder: Option<PathBuf>,
    pub(super) host: Option<String>,
    pub(super) mapper_port: u16,
    pub(super) account: Option<Account>,
}

pub(super) struct Account {
    pub(super) user: String,
    pub(super) password: String,
}

/// A queue that may be emptied.
pub(super) struct TestQueue {
    pub(super) name: DirectName,
    /// The last part of the name, which is also valid in a file name.
    pub(super) short_name: String,
}

impl Arguments {
    pub(super) fn parse(
        mut words: impl Iterator<Item = String>,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let variable = |name| environment(name).filter(|value| !value.is_empty());
        let account = match (variable("MSMQ_USER"), variable("MSMQ_PASSWORD")) {
            (Some(user), Some(password)) => Some(Account { user, password }),
            (None, None) => None,
            _ => return Err("Set both MSMQ_USER and MSMQ_PASSWORD, or neither.".to_owned()),
        };
        let mut arguments = Self { queues: Vec::new(), folder: None, host: None, mapper_port: 135, account };
        let mut logins_only = false;
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value."));
            match word.as_str() {
                "--test-queue" => arguments.queues.push(TestQueue::parse(&value()?)?),
                "--save" => arguments.folder = Some(value()?.into()),
                "--host" => arguments.host = Some(value()?),
                "--mapper-port" => arguments.mapper_port = value()?.parse().or(Err("--mapper-port needs a port."))?,
                "--logins-only" => logins_only = true,
                // The word is not repeated, because it may be a password.
                _ => return Err("These are the options:".to_owned()),
            }
        }
        if arguments.queues.is_empty() || logins_only == arguments.folder.is_some() {
            return Err("Give --test-queue, and either --save or --logins-only.".to_owned());
        }
        Ok(arguments)
    }
}

impl TestQueue {
    fn parse(text: &str) -> Result<Self, String> {
        if let FormatName::Direct(name) = text.parse::<FormatName>().map_err(|error| error.to_string())?
            && let QueuePath::Private { name: short_name, suffix: None } = &name.queue
            && short_name.to_ascii_lowercase().starts_with(TEST_PREFIX)
            && short_name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
        {
            return Ok(Self { short_name: short_name.clone(), name });
        }
        Err(format!(
            "{text} is not a test queue: its direct name must end in private$\\{TEST_PREFIX}, and any letters, digits \
             and hyphens."
        ))
    }
}
