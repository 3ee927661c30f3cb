//! The bind, fragments and sealing, and what a connection refuses.

use bytes::BytesMut;
use proptest::prelude::*;

use super::script::{
    FakeKerberos, NDR, REMOTE_READ, alter_context_resp, bind_ack, changed, fault, fragments, hex, ntlm, ntlm_bind_ack,
    pdu, response, seeded,
};
use crate::remote::{Answer, Connection, Interface, MAX_ANSWER_SIZE, RpcError, SecurityContext, SecurityError, Status};

struct Client {
    connection: Connection,
    input: BytesMut,
    output: BytesMut,
}

impl Client {
    fn new(security: Option<Box<dyn SecurityContext>>) -> Self {
        let mut output = BytesMut::new();
        let connection = Connection::bind(Interface::REMOTE_READ, security, &mut output).unwrap();
        Self { connection, input: BytesMut::new(), output }
    }

    fn ntlm() -> Self {
        Self::new(Some(Box::new(ntlm())))
    }

    fn kerberos() -> Self {
        Self::new(Some(Box::<FakeKerberos>::default()))
    }

    /// Completes the bind with the server's `answers`, and makes call 2.
    fn calling(mut self, answers: &[u8], stub: &[u8]) -> Self {
        assert_eq!(self.receive(answers), Ok(Some(Answer::Bound)));
        self.output.clear();
        self.connection.call(7, stub, &mut self.output).unwrap();
        self
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<Option<Answer>, RpcError> {
        self.input.extend_from_slice(bytes);
        self.connection.receive(&mut self.input, &mut self.output)
    }

    /// Takes the PDUs that the client has written.
    fn sent(&mut self) -> Vec<Vec<u8>> {
        let mut pdus = Vec::new();
        while let Some(&[low, high]) = self.output.get(8..10) {
            pdus.push(self.output.split_to(u16::from_le_bytes([low, high]).into()).to_vec());
        }
        pdus
    }

    /// Returns the error that `bytes` cause, and checks that it is final.
    #[track_caller]
    fn refusal(mut self, bytes: &[u8]) -> RpcError {
        self.output.clear();
        let error = self.receive(bytes).unwrap_err();
        assert!(self.receive(&response(3, 2, b"late")).is_err());
        assert!(self.connection.call(7, &[], &mut self.output).is_err());
        assert!(self.output.is_empty(), "something was sent after {error}");
        error
    }
}

fn kerberos_answers() -> Vec<u8> {
    [bind_ack(Some((16, b"AP-REP"))), alter_context_resp()].concat()
}

fn anonymous_call() -> Client {
    Client::new(None).calling(&bind_ack(None), b"stub")
}

fn sealed_call() -> Client {
    Client::kerberos().calling(&kerberos_answers(), b"stub")
}

fn ntlm_call() -> Client {
    Client::ntlm().calling(&ntlm_bind_ack(), b"stub")
}

fn answer(data: &[u8]) -> Answer {
    Answer::Response(data.to_vec().into())
}

#[test]
fn an_anonymous_bind_and_request_have_the_layout_of_c706() {
    let bind = format!("05000b03 10000000 4800 0000 01000000 d016 d016 00000000 01000000 0000 0100 {REMOTE_READ}{NDR}");
    assert_eq!(Client::new(None).sent(), [hex(&bind)]);
    assert_eq!(anonymous_call().sent(), [hex("05000003 10000000 1c00 0000 02000000 04000000 0000 0700 73747562")]);
}

#[test]
fn an_ntlm_login_ends_with_auth3() {
    let mut client = Client::ntlm();
    let bind = client.sent().remove(0);
    assert_eq!(bind[..16], hex("05000b07 10000000 7800 2800 01000000"));
    assert_eq!(bind[72..92], hex("0a060000 00000000 4e544c4d53535000 01000000"));
    assert!(!client.connection.is_login_unanswered());
    assert_eq!(client.receive(&ntlm_bind_ack()), Ok(Some(Answer::Bound)));
    let auth3 = client.sent().remove(0);
    assert_eq!(auth3, pdu(16, 7, 1, &[0; 4], &auth3[20..]));
    assert_eq!(auth3[20..40], hex("0a060000 00000000 4e544c4d53535000 03000000"));
    assert!(client.connection.is_login_unanswered());
}

#[test]
fn a_kerberos_login_sends_its_ticket_whole_and_ends_with_alter_context() {
    let mut client = Client::kerberos();
    let [bind] = &client.sent()[..] else { panic!("the bind is fragmented") };
    assert_eq!(bind.len(), 80 + FakeKerberos::TICKET_SIZE);
    assert_eq!(client.receive(&bind_ack(Some((16, b"AP-REP")))), Ok(None));
    let body = changed(bind[16..72].to_vec(), 4, &hex("78563412"));
    assert_eq!(client.sent(), [pdu(14, 7, 1, &body, b"\x10\x06\0\0\0\0\0\0re: AP-REP")]);
    assert!(client.connection.is_login_unanswered());
    assert_eq!(client.receive(&alter_context_resp()), Ok(Some(Answer::Bound)));
    assert!(!client.connection.is_login_unanswered());
}

#[test]
fn without_header_signing_a_request_repeats_its_header_in_the_sealed_data() {
    let mut request = Client::kerberos().calling(&changed(kerberos_answers(), 3, &[3]), b"odd").sent().remove(0);
    let data = &mut request[24..64];
    FakeKerberos::invert(data);
    assert_eq!(
        *data,
        hex("6f646400 8ae3137102f43671 0100 0400 01000000 0340 1000 00000000 10000000 02000000 0000 0700")
    );
}

#[test]
fn a_weaker_or_foreign_bind_ack_gets_no_last_token() {
    assert!(matches!(Client::ntlm().refusal(&bind_ack(None)), RpcError::LoginNotOffered(_)));
    assert_eq!(Client::ntlm().refusal(&changed(ntlm_bind_ack(), 36, &[2])), RpcError::InterfaceRejected);
    for (at, new, why) in [
        (0, &b"HTTP"[..], "not RPC"),
        (2, &[2], "PDU type"),
        (4, &[0], "little-endian"),
        (8, &[20, 0], "smaller than its header"),
        (12, &[2], "another call"),
        (18, &[63, 0], "no room"),
        (32, &[0], "one result"),
        (40, &[0], "NDR 2.0"),
        (60, &[9], "another security provider"),
        (61, &[5], "packet privacy"),
        (64, &[1], "another security context"),
        (88, &[0x13], "without sealing"),
    ] {
        let error = Client::ntlm().refusal(&changed(ntlm_bind_ack(), at, new));
        assert!(error.to_string().contains(why), "{at}: {error}");
    }
}

#[test]
fn a_bind_nak_names_its_reason() {
    let nak = |reason| pdu(13, 3, 1, &[reason, 0, 1, 5, 0], &[]);
    assert!(matches!(Client::ntlm().refusal(&nak(8)), RpcError::LoginNotOffered(_)));
    assert!(matches!(Client::kerberos().refusal(&nak(9)), RpcError::LoginNotOffered(_)));
    let text = Client::new(None).refusal(&nak(2)).to_string();
    assert_eq!(text, "the server rejected the connection: it is short of resources (reason 2)");
}

#[test]
fn a_fault_refuses_the_login_only_between_the_last_token_and_the_first_response() {
    for code in [5, 0x721, 0x1C01_000B, 0xC000_006D, 0xC000_0234] {
        let refused = RpcError::LoginRefused(Status::new(code));
        assert_eq!(ntlm_call().refusal(&fault(2, code)), refused);
        assert_eq!(ntlm_call().refusal(&fault(1, code)), refused, "a fault for the auth3");
        assert_eq!(Client::kerberos().calling(&kerberos_answers(), &[]).refusal(&fault(2, code)), refused);
        let mut altering = Client::kerberos();
        altering.receive(&bind_ack(Some((16, b"AP-REP")))).unwrap();
        assert_eq!(altering.refusal(&fault(1, code)), refused);
        assert!(matches!(Client::ntlm().refusal(&fault(1, code)), RpcError::LoginNotOffered(_)));
        let mut accepted = sealed_call();
        accepted.receive(&FakeKerberos::default().response(3, 2, b"ok")).unwrap();
        accepted.connection.call(7, &[], &mut accepted.output).unwrap();
        assert_eq!(accepted.receive(&fault(3, code)), Err(RpcError::Failed(Status::new(code))));
    }
    assert_eq!(anonymous_call().refusal(&fault(2, 5)), RpcError::LoginRequired);
    for code in [0, 0xC00E_0025, 0xC00E_001B, 0xC000_0022, 0xC000_0043] {
        assert_eq!(ntlm_call().receive(&fault(2, code)), Err(RpcError::Failed(Status::new(code))));
    }
}

#[test]
fn a_fault_that_answers_a_call_fails_only_that_call() {
    const EMPTY: u32 = 0xC00E_0088;
    let failed = RpcError::Failed(Status::new(EMPTY));
    let mut client = sealed_call();
    assert_eq!(client.receive(&fault(2, EMPTY)), Err(failed.clone()));
    assert!(client.connection.is_idle());
    client.connection.call(7, &[], &mut client.output).unwrap();
    assert_eq!(client.receive(&FakeKerberos::default().response(3, 3, b"ok")), Ok(Some(answer(b"ok"))));

    assert_eq!(sealed_call().refusal(&fault(1, EMPTY)), failed, "a fault for another call");
    assert_eq!(anonymous_call().refusal(&[response(1, 2, b"a"), fault(2, EMPTY)].concat()), failed);
}

#[test]
fn a_signed_fault_uses_a_sequence_number() {
    const EMPTY: u32 = 0xC00E_0088;
    let (mut server, mut client) = (FakeKerberos::default(), sealed_call());
    let signed = server.fault(2, EMPTY);
    assert_eq!(client.receive(&signed), Err(RpcError::Failed(Status::new(EMPTY))));
    client.connection.call(7, &[], &mut client.output).unwrap();
    assert_eq!(client.receive(&server.response(3, 3, b"ok")), Ok(Some(answer(b"ok"))));
    let forged = changed(signed.clone(), signed.len() - 1, &[!signed[signed.len() - 1]]);
    assert_eq!(sealed_call().refusal(&forged), RpcError::Failed(Status::new(EMPTY)));
}

#[test]
fn an_unsigned_response_is_refused_in_any_fragment() {
    assert_eq!(ntlm_call().refusal(&response(3, 2, &[0; 4])), RpcError::Unsigned);
    let first = FakeKerberos::default().response(1, 2, b"signed");
    assert_eq!(sealed_call().refusal(&[first, response(2, 2, b"not signed")].concat()), RpcError::Unsigned);
}

#[test]
fn a_correctly_signed_response_for_something_else_is_refused() {
    let clear = pdu(2, 3, 2, &[0; 24], &[&[16, 6, 0, 0, 0, 0, 0, 0][..], &[0; 76]].concat());
    let with = |at, value| FakeKerberos::default().sealed(changed(clear.clone(), at, &[value]));
    assert_eq!(sealed_call().receive(&with(42, 12)), Ok(Some(answer(&[0; 4]))));
    for (at, value, why) in [
        (2, 0, "PDU type"),
        (3, 2, "out of order"),
        (12, 1, "another call"),
        (20, 1, "another presentation context"),
        (40, 10, "another security provider"),
        (41, 5, "packet privacy"),
        (42, 17, "padding"),
        (44, 1, "another security context"),
    ] {
        let error = sealed_call().refusal(&with(at, value));
        assert!(error.to_string().contains(why), "{at}: {error}");
    }
    assert!(matches!(anonymous_call().refusal(&with(42, 0)), RpcError::Malformed(_)));
}

#[test]
fn no_changed_or_repeated_fragment_is_accepted() {
    let sealed = FakeKerberos::default().response(3, 2, b"hello");
    for (at, byte) in sealed.iter().enumerate() {
        let result = sealed_call().receive(&changed(sealed.clone(), at, &[byte ^ 1]));
        assert!(!matches!(result, Ok(Some(_))), "{at}");
    }
    let mut server = FakeKerberos::default();
    let (first, middle) = (server.response(1, 2, b"a"), server.response(0, 2, b"b"));
    let error = sealed_call().refusal(&[first, middle.clone(), middle].concat());
    assert!(matches!(error, RpcError::Security(SecurityError::Signature(_))), "{error}");
}

#[test]
fn fragments_must_be_in_order_and_asked_for() {
    let restarted = [response(1, 2, b"a"), response(3, 2, b"b")].concat();
    assert_eq!(anonymous_call().refusal(&restarted), RpcError::Malformed("its fragments are out of order"));
    assert_eq!(anonymous_call().refusal(&pdu(17, 3, 0, &[], &[])), RpcError::Shutdown);
    assert_eq!(anonymous_call().refusal(&pdu(2, 3, 2, &[0; 7], &[])), RpcError::Truncated("the header"));
    let mut idle = anonymous_call();
    idle.receive(&response(3, 2, b"once")).unwrap();
    assert!(matches!(idle.refusal(&response(3, 2, b"twice")), RpcError::Malformed(_)));
    assert!(anonymous_call().connection.call(7, &[], &mut BytesMut::new()).is_err(), "two calls at once");
}

#[test]
fn an_answer_is_refused_as_soon_as_it_is_known_to_be_too_large() {
    let data = vec![7; MAX_ANSWER_SIZE];
    let largest = fragments(&data, 5816, |flags, data| response(flags, 2, data));
    assert!(anonymous_call().receive(&largest) == Ok(Some(answer(&data))));
    let unfinished = fragments(&data, 5816, |flags, data| response(flags & 1, 2, data));
    assert_eq!(anonymous_call().refusal(&[unfinished, response(0, 2, b"!")].concat()), RpcError::TooLarge);
    let announcing = changed(response(1, 2, b"a"), 16, &(MAX_ANSWER_SIZE as u32 + 1).to_le_bytes());
    assert_eq!(anonymous_call().refusal(&announcing), RpcError::TooLarge);
    let empty = [response(1, 2, b"a"), response(0, 2, &[]).repeat(65)].concat();
    assert_eq!(anonymous_call().refusal(&empty), RpcError::Malformed("it has too many empty fragments"));
}

#[test]
fn answers_may_be_split_at_any_byte() {
    let mut server = FakeKerberos::default();
    let responses = fragments(&[9; 40], 16, |flags, data| server.response(flags, 2, data));
    let cases: [(fn() -> Client, _, _); 3] = [
        (Client::ntlm, ntlm_bind_ack(), Answer::Bound),
        (Client::kerberos, kerberos_answers(), Answer::Bound),
        (sealed_call, responses, answer(&[9; 40])),
    ];
    for (client, bytes, expected) in cases {
        for at in 0..bytes.len() {
            let mut client = client();
            assert_eq!(client.receive(&bytes[..at]), Ok(None));
            assert_eq!(client.receive(&bytes[at..]), Ok(Some(expected.clone())));
        }
    }
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn requests_fit_the_negotiated_size(stub in prop::collection::vec(any::<u8>(), 0..13_000), size in 124..9000_u16) {
        let sent = Client::kerberos().calling(&changed(kerberos_answers(), 18, &size.to_le_bytes()), &stub).sent();
        let (mut server, mut joined, last) = (FakeKerberos::default(), Vec::new(), sent.len() - 1);
        for (at, fragment) in sent.into_iter().enumerate() {
            prop_assert!(fragment.len() <= size.min(5840).into());
            prop_assert_eq!(fragment[3], u8::from(at == 0) + 2 * u8::from(at == last));
            prop_assert_eq!(&fragment[16..20], ((stub.len() - joined.len()) as u32).to_le_bytes());
            joined.extend(server.unsealed(fragment));
        }
        prop_assert_eq!(joined, stub);
    }

    #[test]
    fn responses_are_joined(data in prop::collection::vec(any::<u8>(), 1..9000), size in 1..6000_usize) {
        let mut server = FakeKerberos::default();
        let sealed = fragments(&data, size, |flags, data| server.response(flags, 2, data));
        prop_assert_eq!(sealed_call().receive(&sealed), Ok(Some(answer(&data))));
    }
}
