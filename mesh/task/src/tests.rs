use std::future::pending;

use tokio::sync::oneshot;

use super::*;

#[tokio::test]
async fn results_keep_their_types() {
    assert_eq!(Handle::current().spawn_task(async { "text" }).await.unwrap(), "text");
    // A result that looks like an erased one is unwrapped only once.
    let nested = spawn_blocking(|| erase(7_u8)).await.unwrap();
    assert_eq!(nested.downcast_ref(), Some(&7_u8));

    let mut tasks = JoinSet::new();
    tasks.spawn(async { 1 });
    assert_eq!(tasks.join_next().await.unwrap().unwrap(), 1);
    tasks.spawn(async { 2 });
    assert_eq!(tasks.join_all().await, [2]);
}

#[tokio::test]
async fn a_panic_and_a_cancellation_reach_the_handle() {
    let error = spawn_blocking(|| panic!("broken")).await.unwrap_err();
    assert_eq!(error.into_panic().downcast_ref(), Some(&"broken"));

    let task = Handle::current().spawn_task(pending::<()>());
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
}

#[tokio::test]
async fn a_task_outlives_its_handle_but_not_its_set() {
    let (sender, detached) = oneshot::channel();
    drop(Handle::current().spawn_task(async { sender.send(()) }));
    let (sender, owned) = oneshot::channel();
    JoinSet::new().spawn(async { sender.send(()) });

    assert!(detached.await.is_ok());
    assert!(owned.await.is_err());
}
