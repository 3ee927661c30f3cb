//! The client side of NTLM version 2 with sealing (MS-NLMP).

mod keys;
mod messages;
mod sealing;

use std::fmt;
use std::time::Duration;

use zeroize::Zeroizing;

use self::keys::Key;
use self::messages::{Authenticate, Challenge};
use self::sealing::Session;
use super::{Fragment, SecurityContext, SecurityError};

/// `RPC_C_AUTHN_WINNT` (MS-RPCE 2.2.1.1.7).
pub(super) const AUTH_TYPE: u8 = 10;

/// An NTLM version 2 login for one connection.
///
/// It insists on sealing, 128-bit keys, key exchange and extended session security. It keeps no password, only a hash.
pub struct Ntlm {
    domain: String,
    user: String,
    workstation: String,
    target: String,
    /// Taken by the one login that it is good for.
    secrets: Option<Secrets>,
    session: Option<Session>,
}

struct Secrets {
    response_key: Key,
    session_key: Key,
    client_challenge: [u8; 8],
    /// A `FILETIME`, for a server that sends none.
    time: [u8; 8],
}

impl Ntlm {
    /// Prepares a login to `host`.
    ///
    /// `user` is `DOMAIN\name`, `name@domain` or a bare name. `workstation` names this machine in the server's log.
    /// `random` must be new bytes from a cryptographic generator: they become the client challenge (8) and the session
    /// key (16). `since_epoch` is the time since 1970 (UTC).
    pub fn new(
        user: &str,
        password: &str,
        workstation: &str,
        host: &str,
        random: [u8; 24],
        since_epoch: Duration,
    ) -> Self {
        /// From 1601 to 1970.
        const FILETIME_OFFSET: Duration = Duration::from_secs(11_644_473_600);
        // A user principal name is sent whole, with an empty domain.
        let (domain, user) = user.split_once('\\').unwrap_or(("", user));
        let random = Zeroizing::new(random);
        let ticks = since_epoch.saturating_add(FILETIME_OFFSET).as_nanos() / 100;
        let secrets = Secrets {
            response_key: keys::response_key(password, user, domain),
            session_key: Zeroizing::new(std::array::from_fn(|at| random[8 + at])),
            client_challenge: std::array::from_fn(|at| random[at]),
            time: u64::try_from(ticks).unwrap_or(u64::MAX).to_le_bytes(),
        };
        Self {
            domain: domain.to_owned(),
            user: user.to_owned(),
            workstation: workstation.to_owned(),
            target: format!("host/{host}"),
            secrets: Some(secrets),
            session: None,
        }
    }

    fn session(&mut self) -> Result<&mut Session, SecurityError> {
        self.session.as_mut().ok_or_else(|| SecurityError::Unavailable("the NTLM login is not complete".to_owned()))
    }
}

impl SecurityContext for Ntlm {
    fn auth_type(&self) -> u8 {
        AUTH_TYPE
    }

    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError> {
        Ok(messages::negotiate())
    }

    /// MS-NLMP 3.1.5.1.2.
    fn last_token(&mut self, answer: &[u8]) -> Result<Vec<u8>, SecurityError> {
        let Some(Secrets { response_key, session_key, client_challenge, time }) = self.secrets.take() else {
            return Err(SecurityError::Unavailable("an NTLM context can log in only once".to_owned()));
        };
        let challenge = Challenge::decode(answer)?;
        let target_info = challenge.client_target_info(&self.target)?;
        let blob = keys::client_blob(challenge.time.unwrap_or(time), client_challenge, &target_info);
        let proof = keys::hmac(&response_key, &[&challenge.nonce, &blob]);
        let lm_response = match challenge.time {
            Some(_) => vec![0; 24],
            None => keys::lm_response(&response_key, challenge.nonce, client_challenge),
        };
        let mut message = Authenticate {
            flags: challenge.flags,
            lm_response: &lm_response,
            nt_response: &[&proof[..], &blob].concat(),
            domain: &self.domain,
            user: &self.user,
            workstation: &self.workstation,
            encrypted_key: &keys::encrypt_key(&keys::hmac(&response_key, &[&*proof]), &session_key),
        }
        .encode()?;
        let mic = keys::hmac(&session_key, &[&messages::negotiate(), answer, &message]);
        message[messages::MIC].copy_from_slice(&*mic);
        self.session = Some(Session::new(&session_key));
        Ok(message)
    }

    fn signature_len(&self) -> usize {
        sealing::SIGNATURE_SIZE
    }

    fn seal(&mut self, fragment: Fragment<'_>) -> Result<Vec<u8>, SecurityError> {
        Ok(self.session()?.seal(fragment))
    }

    fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        self.session()?.unseal(fragment, signature)
    }
}

impl fmt::Debug for Ntlm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ntlm").field("domain", &self.domain).field("user", &self.user).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
