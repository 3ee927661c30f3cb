//! Coalesces a burst of messages into one socket write.
//!
//! lapin wakes its I/O thread for each message, and that thread is fast enough to write each one separately. It flushes
//! the stream before it looks for frames and holds no lock at that point, so the flush can be blocked until the whole
//! burst is queued.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, RwLock};
use std::task::{Context, Poll};

use futures_util::{AsyncRead, AsyncWrite};

/// Holds back socket writes during a burst. Shared by a connection's stream and its outlets.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteCork(Arc<RwLock<()>>);

impl WriteCork {
    /// Holds back writes while `hand_over` runs; it must not block. It always runs immediately: if the I/O thread is
    /// already waiting for another burst, that wait is not extended.
    pub(crate) fn around<T>(&self, hand_over: impl FnOnce() -> T) -> T {
        let _held = self.0.try_read();
        hand_over()
    }

    pub(crate) fn on<S>(&self, stream: S) -> CorkedStream<S> {
        CorkedStream { stream, cork: self.clone() }
    }
}

/// A stream whose flush blocks during a burst. Must be polled only by lapin's I/O thread.
#[derive(Debug)]
pub(crate) struct CorkedStream<S> {
    stream: S,
    cork: WriteCork,
}

impl<S: AsyncRead + Unpin> AsyncRead for CorkedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_read(context, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CorkedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Blocks instead of returning `Pending`, which would wake the thread needlessly for each further message.
        drop(self.cork.0.write());
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(context)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use futures_util::{AsyncWriteExt, FutureExt};

    use super::*;

    #[test]
    fn a_flush_waits_for_the_burst_but_a_nested_burst_does_not_block() {
        let cork = WriteCork::default();
        let mut stream = cork.on(Vec::<u8>::new());
        let flush = cork.around(|| {
            let flush = thread::spawn(move || stream.flush().now_or_never());
            thread::sleep(Duration::from_millis(50));
            assert!(!cork.around(|| flush.is_finished()));
            flush
        });
        assert!(matches!(flush.join(), Ok(Some(Ok(())))));
    }
}
