//! A route from MSMQ, and its `[security]`.

use super::amqp_target::AmqpTarget;
use super::draft::RouteContext;
use super::msmq_source::MsmqSource;
use super::on_failure::{FailureDestination, Unroutable};
use crate::config::reading::raw::Section;

/// A route from an MSMQ queue of this machine to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The route's name: its file name without `.toml`.
    pub name: String,
    /// The MSMQ queue and its admission rules.
    pub from: MsmqSource,
    /// The broker target and publishing options.
    pub to: AmqpTarget,
    /// Whether the bridge decrypts bodies or passes them on encrypted.
    pub mode: SecurityMode,
    /// The machine that bodies are re-encrypted for; `None` to publish them unencrypted. Never set on a transparent
    /// route.
    pub reseal: Option<Reseal>,
    /// Where a message goes that the broker refuses, or that can't be represented in AMQP.
    pub refused: FailureDestination,
    /// What happens to a message that the broker can't route to any queue.
    pub unroutable: Unroutable,
    /// Whether the bridge counts as ready only while this route works.
    pub required: bool,
    /// Whether the route creates its missing exchanges and queues in the broker.
    pub declare: bool,
}

impl Route {
    /// Returns a warning if an exchange in `[on_failure]` has a surprising effect.
    pub(super) fn refusal_warning(&self) -> Option<&'static str> {
        self.refusal_exchanges().any(|name| name == self.to.exchange).then_some(
            "this is also to.exchange, so its consumers may get raw MSMQ packets; use an exchange for failed \
             messages alone",
        )
    }

    /// Returns the exchanges that `[on_failure]` names.
    pub(crate) fn refusal_exchanges(&self) -> impl Iterator<Item = &str> {
        let unroutable = match &self.unroutable {
            Unroutable::Retry | Unroutable::RetryUntilOthersPass | Unroutable::Drop => None,
            Unroutable::SetAside(place) => Some(place),
        };
        std::iter::once(&self.refused).chain(unroutable).filter_map(|place| match place {
            FailureDestination::Exchange(name) => Some(name.as_str()),
            FailureDestination::DeadLetter | FailureDestination::SubQueue(_) => None,
        })
    }
}

/// `security.mode`: whether the bridge decrypts bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityMode {
    /// Bodies stay encrypted, and travel with the data that their receiver needs to decrypt them.
    Transparent,
    /// The bridge is the receiver: it decrypts bodies and verifies signatures.
    NonTransparent,
}

/// `security.reseal_for` and `security.reseal_as`: re-encryption of bodies for another machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reseal {
    /// The machine in the directory whose public key is used.
    pub machine: String,
    /// The format of the encrypted body.
    pub form: ResealForm,
}

/// `security.reseal_as`: the format of a re-encrypted body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResealForm {
    /// MSMQ's format with AES-256, and the headers of a transparent route.
    Msmq,
    /// A compact JWE with RSA-OAEP-256 and A256GCM.
    Jwe,
}

pub(super) fn read_reseal(
    security: &Section<'_>,
    mode: SecurityMode,
    route_context: RouteContext<'_>,
) -> Option<Reseal> {
    let machine = security.text("reseal_for");
    let form = security.choice("reseal_as", &[("msmq", ResealForm::Msmq), ("jwe", ResealForm::Jwe)]);
    let Some(machine) = machine else {
        if let Some(form) = form.filter(|_| !security.has("reseal_for")) {
            security.error(
                "reseal_as",
                form.line,
                "needs reseal_for, which names the machine to encrypt for".to_owned(),
            );
        }
        return None;
    };
    if machine.value.is_empty() {
        security.error("reseal_for", machine.line, "write the name of a machine in the directory".to_owned());
    }
    if mode == SecurityMode::Transparent {
        let text = "a transparent route does not decrypt bodies, so it can't re-encrypt them; write mode = \
             \"non-transparent\"";
        security.error("reseal_for", machine.line, text.to_owned());
        return None;
    }
    route_context.need_directory(security, "reseal_for", machine.line);
    Some(Reseal { machine: machine.value, form: form.map_or(ResealForm::Msmq, |form| form.value) })
}
