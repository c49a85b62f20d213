//! A fetch that continues after its client disconnects, as long as other requests wait for it.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio::{runtime::Handle, time::sleep};

/// How often a detached fetch checks that requests are still waiting for it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type IsWanted = Box<dyn Fn() -> bool + Send>;

/// A future that continues in its own task if it is dropped while others wait for it.
pub(super) struct Handover<T: Send + 'static>(Option<(BoxFuture<'static, T>, IsWanted)>);

impl<T: Send> Handover<T> {
    pub(super) fn new(
        work: impl Future<Output = T> + Send + 'static,
        is_wanted: impl Fn() -> bool + Send + 'static,
    ) -> Self {
        Self(Some((Box::pin(work), Box::new(is_wanted))))
    }
}

impl<T: Send> Future for Handover<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let (work, _) = self.0.as_mut().expect("future polled after completion");
        let output = ready!(work.as_mut().poll(cx));
        self.0 = None;
        Poll::Ready(output)
    }
}

impl<T: Send> Drop for Handover<T> {
    fn drop(&mut self) {
        let Some((work, is_wanted)) = self.0.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        // A future that has panicked can't be resumed.
        if std::thread::panicking() || !is_wanted() {
            return;
        }
        let unwanted = async move {
            while is_wanted() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        runtime.spawn_task(async move {
            tokio::select! {
                _ = work => {}
                () = unwanted => {}
            }
        });
    }
}
