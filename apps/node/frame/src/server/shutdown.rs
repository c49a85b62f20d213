//! The program's shutdown signal.

use tokio::sync::watch;

/// The receiving side of the program's shutdown signal.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Creates the signal's sender and receiver.
    pub fn new() -> (watch::Sender<bool>, Self) {
        let (signal, receiver) = watch::channel(false);
        (signal, Self(receiver))
    }

    /// Waits for the signal. Dropping the sender counts as a signal.
    pub async fn wait(&mut self) {
        let _ = self.0.wait_for(|stop| *stop).await;
    }

    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }
}
