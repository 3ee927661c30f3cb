//! Timeouts and buffers, in virtual time.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::time::sleep;

use super::{Cause, Link, StepRecorder, Transport};
use crate::net::Clock;
use crate::remote::tests::script::{bind_ack, fault, fragments, ntlm, ntlm_bind_ack, pdu, response};
use crate::remote::{Interface, RpcError, SecurityContext};

const TIMEOUT: Duration = Duration::from_secs(30);
static UNTRACED: LazyLock<StepRecorder> = LazyLock::new(StepRecorder::default);
const WAIT: Duration = Duration::from_secs(2);

async fn bound(logs_in: bool) -> (Link<DuplexStream>, DuplexStream) {
    let (client, mut server) = duplex(1 << 16);
    server.write_all(&if logs_in { ntlm_bind_ack() } else { bind_ack(None) }).await.unwrap();
    let security = logs_in.then(|| Box::new(ntlm()) as Box<dyn SecurityContext>);
    (Link::bind(client, Interface::REMOTE_READ, security, TIMEOUT, &UNTRACED).await.unwrap(), server)
}

/// Answers a call with one byte after each `pause`, and then stays silent. Returns the result and the seconds taken.
async fn trickled(bytes: Vec<u8>, pause: Duration) -> (Result<usize, String>, u64) {
    let (mut link, mut server) = bound(false).await;
    let trickle = async {
        for byte in bytes {
            sleep(pause).await;
            server.write_u8(byte).await.unwrap();
        }
        std::future::pending().await
    };
    let clock = Clock::start();
    let result = tokio::select! { result = link.call(7, &[], WAIT, &UNTRACED) => result, never = trickle => never };
    (result.map(|data| data.len()).map_err(|cause| cause.to_string()), clock.now().since_start().as_secs())
}

#[tokio::test(start_paused = true)]
async fn the_timeout_counts_from_the_last_byte() {
    let silent = |text: &str, seconds| (Err(format!("no answer for {text}")), seconds);
    assert_eq!(trickled(vec![], TIMEOUT).await, silent("32s", 32));
    assert_eq!(trickled(vec![5], Duration::from_secs(31)).await, silent("30s", 61));
    assert_eq!(trickled(response(3, 2, &[0; 4]), Duration::from_secs(10)).await, (Ok(4), 280));
}

#[tokio::test(start_paused = true)]
async fn single_bytes_cannot_hold_a_call() {
    let result = trickled(response(3, 2, &[0; 5000]), Duration::from_secs(29)).await;
    assert_eq!(result, (Err("the answer was not complete in 302s".to_owned()), 302));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_does_not_read_cannot_hold_a_call() {
    let (mut link, _server) = bound(false).await;
    let cause = link.call(7, &vec![0; 1 << 17], WAIT, &UNTRACED).await.unwrap_err();
    assert!(matches!(cause, Cause::Transport(Transport::Silent(TIMEOUT))), "{cause}");
}

#[tokio::test(start_paused = true)]
async fn silence_or_an_end_after_the_last_token_may_be_a_failed_login() {
    let (mut link, _server) = bound(true).await;
    assert!(matches!(link.call(2, &[], WAIT, &UNTRACED).await, Err(Cause::LoginUnanswered(Transport::Silent(_)))));
    let (mut link, mut server) = bound(true).await;
    server.write_all(&pdu(17, 3, 0, &[], &[])).await.unwrap();
    assert!(matches!(link.call(2, &[], WAIT, &UNTRACED).await, Err(Cause::LoginUnanswered(Transport::Closed))));
    let (mut link, server) = bound(true).await;
    drop(server);
    assert!(matches!(link.call(2, &[], WAIT, &UNTRACED).await, Err(Cause::LoginUnanswered(Transport::Closed))));
    let (client, _server) = duplex(1 << 16);
    let unanswered_bind = Link::bind(client, Interface::REMOTE_READ, Some(Box::new(ntlm())), TIMEOUT, &UNTRACED).await;
    assert!(matches!(unanswered_bind, Err(Cause::Transport(Transport::Silent(TIMEOUT)))));
}

#[tokio::test(start_paused = true)]
async fn a_fault_is_read_although_the_request_could_not_be_written() {
    let (mut link, mut server) = bound(true).await;
    server.write_all(&fault(1, 5)).await.unwrap();
    drop(server);
    assert!(matches!(link.call(2, &[], WAIT, &UNTRACED).await, Err(Cause::Rpc(RpcError::LoginRefused(_)))));
}

#[tokio::test(start_paused = true)]
async fn no_buffer_remains_after_a_large_answer() {
    let (mut link, mut server) = bound(false).await;
    let data = vec![7; 4 << 20];
    let answer = fragments(&data, 5816, |flags, data| response(flags, 2, data));
    let (received, written) = tokio::join!(link.call(7, &[], WAIT, &UNTRACED), server.write_all(&answer));
    written.unwrap();
    assert!(received.unwrap() == data);
    assert!(!link.input.try_reclaim(1));
}
