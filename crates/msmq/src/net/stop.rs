use tokio_util::sync::CancellationToken;

/// A cancellation token that signals shutdown to the tasks that hold it.
#[derive(Clone, Debug)]
pub struct Stop(CancellationToken);

/// The sending half of a cancellation token. Dropping it also requests the stop.
#[derive(Debug)]
pub struct StopSwitch(CancellationToken);

impl StopSwitch {
    /// Creates a switch and its token.
    pub fn new() -> (Self, Stop) {
        let token = CancellationToken::new();
        (Self(token.clone()), Stop(token))
    }

    /// Requests the stop.
    pub fn stop(&self) {
        self.0.cancel();
    }
}

impl Drop for StopSwitch {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Stop {
    /// Waits until a stop is requested or the switch is dropped; resolves at once if that has already happened. Cancel
    /// safe.
    pub async fn requested(&mut self) {
        self.0.cancelled().await;
    }

    /// Returns whether a stop was requested or the switch was dropped.
    pub fn is_requested(&self) -> bool {
        self.0.is_cancelled()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn dropping_the_switch_requests_the_stop() {
        let (switch, mut stop) = StopSwitch::new();
        assert!(!stop.is_requested());
        drop(switch);
        stop.requested().await;
        assert!(stop.is_requested());
    }
}
