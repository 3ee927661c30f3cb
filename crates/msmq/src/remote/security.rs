//! The interface between RPC and a security provider such as NTLM or Kerberos.

/// The login and the sealing of one connection.
///
/// A login has three tokens: the client's first, the server's answer, and the client's last.
pub trait SecurityContext: Send {
    /// Returns the provider's number (MS-RPCE 2.2.1.1.7): 10 for NTLM, 16 for Kerberos.
    fn auth_type(&self) -> u8;

    /// Returns the token for the bind.
    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError>;

    /// Checks the server's token, and returns the one that completes the login.
    fn last_token(&mut self, answer: &[u8]) -> Result<Vec<u8>, SecurityError>;

    /// Returns the length of the signature of a fragment whose body is padded to 16 bytes.
    fn signature_len(&self) -> usize;

    /// Encrypts the fragment's body in place, and returns its signature.
    fn seal(&mut self, fragment: Fragment<'_>) -> Result<Vec<u8>, SecurityError>;

    /// Decrypts the fragment's body in place, and verifies its signature and sequence number.
    fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError>;
}

/// A request or response PDU without its signature (MS-RPCE 3.3.1.5.2.2).
#[derive(Debug)]
pub struct Fragment<'a> {
    /// The PDU's header.
    pub header: &'a [u8],
    /// The call's data with its padding.
    pub body: &'a mut [u8],
    /// The security trailer.
    pub trailer: &'a [u8],
    /// Whether both sides agreed to sign header and trailer (MS-RPCE 2.2.2.3).
    pub signs_header: bool,
}

/// Why a login or a fragment failed. The text contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecurityError {
    /// The credentials were checked and are wrong. Another attempt may lock the account.
    #[error("login refused: {0}")]
    Refused(String),
    /// The credentials were not checked: they cannot be read, no KDC answers, or the server offers too little security.
    #[error("cannot log in: {0}")]
    Unavailable(String),
    /// A signature is wrong, or a fragment is out of sequence.
    #[error("invalid signature: {0}")]
    Signature(String),
}
