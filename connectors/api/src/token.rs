//! OAuth 2 tokens, which RabbitMQ takes in place of a password.

use base64ct::{Base64UrlUnpadded, Encoding};

use crate::{Fault, FaultKind, Secret};

impl Secret {
    /// Returns whether this is a JSON Web Token: three parts, of which the first encodes `{"`.
    pub fn is_token(&self) -> bool {
        self.expose().starts_with("eyJ") && self.expose().split('.').count() == 3
    }

    /// Corrects the fault of a refused login or permission, if this password is a token. RabbitMQ answers an expired
    /// token like a wrong password or a missing permission. `now` is in milliseconds since 1970.
    pub fn explain_refusal(&self, fault: Fault, now: i64) -> Fault {
        let (cause, remedy) = match fault.kind() {
            _ if !self.is_token() => return fault,
            FaultKind::Login | FaultKind::Permission if self.expiry().is_some_and(|at| at <= now / 1000) => {
                let remedy = "put a new token into the connector's login, and find out why the old one was not renewed";
                return Fault::new(FaultKind::Login, "the OAuth 2 token has expired", remedy);
            }
            FaultKind::Login => (
                Some("the broker refuses the OAuth 2 token"),
                "check its audience and signing key; the broker's log has the reason",
            ),
            FaultKind::Permission => (None, "use an OAuth 2 token whose scopes permit it"),
            _ => return fault,
        };
        fault.edit(|it| {
            it.cause = cause.unwrap_or(&it.cause).to_owned();
            (it.remedy, it.reason) = (Some(remedy.to_owned()), format!("{}; {remedy}", it.cause));
        })
    }

    /// Returns the claim `exp`, in seconds since 1970.
    fn expiry(&self) -> Option<i64> {
        let claims = Base64UrlUnpadded::decode_vec(self.expose().split('.').nth(1)?).ok()?;
        serde_json::from_slice::<serde_json::Value>(&claims).ok()?.get("exp")?.as_f64().map(|seconds| seconds as i64)
    }
}
