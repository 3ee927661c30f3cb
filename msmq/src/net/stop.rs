use tokio::sync::watch;

/// A cancellation token that signals shutdown to the tasks that hold it.
#[derive(Clone, Debug)]
pub struct Stop(watch::Receiver<bool>);

/// The sending half of a cancellation token. Dropping it also wakes the waiting tasks.
#[derive(Debug)]
pub struct StopSwitch(watch::Sender<bool>);

impl StopSwitch {
    /// Creates a switch and its token.
    pub fn new() -> (Self, Stop) {
        let (switch, word) = watch::channel(false);
        (Self(switch), Stop(word))
    }

    /// Requests the stop.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Stop {
    /// Waits until a stop is requested or the switch is dropped; resolves at once if that has already happened. Cancel
    /// safe.
    pub async fn requested(&mut self) {
        // An error means that the switch was dropped, which counts as a stop.
        let _ = self.0.wait_for(|stop| *stop).await;
    }

    /// Returns whether a stop was requested.
    pub fn is_requested(&self) -> bool {
        *self.0.borrow()
    }
}
