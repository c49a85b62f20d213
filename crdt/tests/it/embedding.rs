//! Spaces inside a program that drops handles and runtimes, and panics.

use aether_crdt::{DocumentError, Spaces};
use tokio::runtime::Runtime;

use crate::spaces::{node, until};

#[tokio::test(flavor = "multi_thread")]
async fn spaces_reopen_right_after_their_last_handle_is_dropped() {
    let node = node("reopened", None).await;
    for _ in 0..5 {
        drop(Spaces::open(&node).await.unwrap());
    }
}

#[tokio::test]
async fn a_closure_that_panics_is_reported_as_that() {
    let spaces = Spaces::open(&node("panicking", None).await).await.unwrap();
    let document = spaces.create("space").await.unwrap().document("notes");
    let panicked = document.view::<()>(|_| panic!("the program's own")).await;
    assert!(matches!(panicked, Err(DocumentError::Panicked)), "{panicked:?}");
    document.view(|_| ()).await.unwrap();
}

#[tokio::test]
async fn borrowed_and_owned_keys_name_the_same_elements() {
    let spaces = Spaces::open(&node("borrowing", None).await).await.unwrap();
    let space = spaces.create("space").await.unwrap();
    space.map::<String, u8>("ages").borrowed().put("ada", &36).await.unwrap();
    assert_eq!(space.map::<String, u8>("ages").get(&"ada".into()).unwrap(), Some(36));
    space.set::<Vec<u8>>("seen").insert(&vec![1]).await.unwrap();
    assert!(space.set::<Vec<u8>>("seen").borrowed::<[u8]>().contains(&[1]).unwrap());
    space.counter::<String>("votes").borrowed().add("yes", 2).await.unwrap();
    assert_eq!(space.counter::<String>("votes").get(&"yes".into()).unwrap(), 2);
}

#[test]
fn spaces_outlive_the_runtime_that_opened_them() {
    let main = Runtime::new().unwrap();
    let (one, other) =
        main.block_on(async { (node("runtimes", None).await, node("runtimes", None).await) });
    let spaces = Runtime::new().unwrap().block_on(Spaces::open(&one)).unwrap();
    main.block_on(async {
        let space = spaces.create("space").await.unwrap();
        space.map::<String, u8>("ages").put(&"ada".to_owned(), &36).await.unwrap();
        let ticket = space.ticket().await.unwrap().to_string();
        let joined = Spaces::open(&other).await.unwrap().join(&ticket).await.unwrap();
        let ages = joined.map::<String, u8>("ages");
        until("it is replicated", async || ages.get(&"ada".to_owned()).unwrap() == Some(36)).await;
    });
}
