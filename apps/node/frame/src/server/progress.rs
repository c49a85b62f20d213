//! Work that reports its progress to a client.

use futures::{Stream, stream};
use tokio::sync::mpsc;

/// Returns a stream of `events` that drives `work` while it is polled. So the work ends if the
/// client leaves.
pub fn progress_stream<T: Send + 'static>(
    work: impl Future<Output = ()> + Send + 'static,
    events: mpsc::Receiver<T>,
    name: fn(&T) -> &'static str,
) -> impl Stream<Item = (&'static str, T)> + Send + 'static {
    let state = (Box::pin(work), events, false);
    stream::unfold(state, move |(mut work, mut events, mut is_done)| async move {
        loop {
            let event = tokio::select! {
                biased;
                event = events.recv() => event?,
                () = &mut work, if !is_done => {
                    is_done = true;
                    continue;
                }
            };
            return Some(((name(&event), event), (work, events, is_done)));
        }
    })
}
