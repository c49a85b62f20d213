//! Waiting for room in the request channel of a group's driver.

use tokio::{
    sync::mpsc::{Permit, Sender, error::SendError},
    task::coop::unconstrained,
};

/// Waits for room in `requests`, without consuming tokio's cooperative budget.
///
/// A task with thousands of waiting requests would otherwise yield, and poll them all again, after
/// every hundred. Under overload it would fall ever further behind, and take the driver's cores.
pub(crate) async fn reserve<T>(requests: &Sender<T>) -> Result<Permit<'_, T>, SendError<()>> {
    unconstrained(requests.reserve()).await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn all_waiting_requests_proceed_in_one_turn_of_their_task() {
        const ROOM: usize = 1000;
        let (requests, _receiver) = mpsc::channel::<()>(ROOM);
        let taken = requests.try_reserve_many(ROOM).unwrap();
        let mut waiting: Vec<_> = (0..ROOM).map(|_| Box::pin(reserve(&requests))).collect();
        assert!(waiting.iter_mut().all(|permit| permit.now_or_never().is_none()));
        drop(taken);
        assert!(waiting.iter_mut().all(|permit| permit.now_or_never().is_some()));
    }
}
