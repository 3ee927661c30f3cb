//! Invariants of the RPC client for whatever a server sends.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::remote::{
    Access, Answer, Call, Connection, EndReceive, Fragment, Interface, Ntlm, RpcError, SecurityContext, SecurityError,
};
use msmq::wire::{FormatName, Guid};

/// Checks one input: a byte that selects the login, a portion size, then the server's bytes.
pub fn rpc(input: &[u8]) {
    let [login, portion, stream @ ..] = input else { return };
    let whole = run(*login, stream, stream.len().max(1));
    assert_eq!(run(*login, stream, usize::from(*portion) + 1), whole, "the portions make a difference");
    let (responses, _, _) = whole;
    assert!(responses.iter().map(Bytes::len).sum::<usize>() <= stream.len(), "the answers have grown");
    assert!(login % 3 != 1 || responses.is_empty(), "a response passed without the NTLM session key");
    // The stream itself is the shortest way to the decoders.
    for answer in responses.iter().chain([&Bytes::copy_from_slice(stream)]) {
        decode(answer);
    }
}

/// Binds, and makes a call after each answer. Returns the responses, what the client sent, and the error.
fn run(login: u8, stream: &[u8], portion: usize) -> (Vec<Bytes>, BytesMut, Option<RpcError>) {
    let security: Option<Box<dyn SecurityContext>> = match login % 3 {
        0 => None,
        1 => Some(Box::new(Ntlm::new(r"CORP\reader", "secret", "bridge", "win01", [7; 24], Duration::ZERO))),
        _ => Some(Box::new(Transparent)),
    };
    let (mut input, mut output, mut responses) = (BytesMut::new(), BytesMut::new(), Vec::new());
    let mut connection = Connection::bind(Interface::REMOTE_READ, security, &mut output).expect("a bind");
    for portion in stream.chunks(portion) {
        input.extend_from_slice(portion);
        loop {
            match connection.receive(&mut input, &mut output) {
                Ok(None) => break,
                Ok(Some(answer)) => {
                    if let Answer::Response(data) = answer {
                        responses.push(data);
                    }
                    connection.call(7, &[0; 56], &mut output).expect("a call after an answer");
                }
                Err(RpcError::Failed(_)) if connection.is_idle() => {
                    connection.call(7, &[0; 56], &mut output).expect("a call after a fault");
                }
                Err(error) => {
                    assert!(connection.receive(&mut input, &mut output).is_err(), "it receives after {error}");
                    assert!(connection.call(7, &[], &mut output).is_err(), "it calls after {error}");
                    return (responses, output, Some(error));
                }
            }
        }
        assert!(input.len() < usize::from(u16::MAX), "more than a fragment is waiting");
    }
    (responses, output, None)
}

fn decode(answer: &Bytes) {
    let name = FormatName::parse_direct(r"OS:win01\orders").expect("a name");
    let open = Call::open_queue(&name, Access::Receive, Guid::NULL).expect("a request");
    assert!(open.decode(answer).is_err() || answer.len() == 20);
    let handle = open.decode(&Bytes::from_static(&[1; 20])).expect("a handle");
    let has_succeeded = answer.ends_with(&[0; 4]);
    if let Ok(Some(message)) = Call::start_receive(handle, 1, Duration::ZERO).decode(answer) {
        assert!(has_succeeded);
        assert_eq!(answer.len(), 48 + message.packet.len().next_multiple_of(4) + 4, "it is not the whole section");
        assert!(answer[48..].starts_with(&message.packet));
    }
    assert_eq!(Call::end_receive(handle, 1, EndReceive::Delete).decode(answer).is_ok(), answer[..] == [0; 4]);
    assert_eq!(Call::close_queue(handle).decode(answer).is_ok(), has_succeeded && answer.len() == 24);
    if let Ok(endpoints) = Call::map(Interface::REMOTE_READ).decode(answer) {
        assert!(has_succeeded && !endpoints.is_empty() && endpoints.iter().all(|endpoint| endpoint.port != 0));
    }
}

/// A provider that accepts everything, so that the fuzzer reaches the code behind the signature check.
struct Transparent;

impl SecurityContext for Transparent {
    fn auth_type(&self) -> u8 {
        16
    }

    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError> {
        Ok(vec![1])
    }

    fn last_token(&mut self, _: &[u8]) -> Result<Vec<u8>, SecurityError> {
        Ok(vec![3])
    }

    fn signature_len(&self) -> usize {
        4
    }

    fn seal(&mut self, _: Fragment<'_>) -> Result<Vec<u8>, SecurityError> {
        Ok(vec![0; 4])
    }

    fn unseal(&mut self, _: Fragment<'_>, _: &[u8]) -> Result<(), SecurityError> {
        Ok(())
    }
}
