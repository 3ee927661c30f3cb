//! One HTTP request on one connection, without redirects. The caller connects, and sets the timeout.

use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
pub use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// An error of the connection or of the protocol.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Sends the request and reads the response. Fails if its body has more than `max_body` bytes.
pub async fn exchange<S>(stream: S, request: Request<Bytes>, max_body: usize) -> Result<Response<Bytes>, BoxError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
        Ok::<_, BoxError>(Response::from_parts(head, Limited::new(body, max_body).collect().await?.to_bytes()))
    };
    let mut answer = std::pin::pin!(answer);
    tokio::select! {
        result = &mut answer => result,
        // The answer may be complete although the connection has ended, even with an error.
        ended = connection => answer.await.map_err(|error| ended.err().map_or(error, BoxError::from)),
    }
}
