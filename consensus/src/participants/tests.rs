use aether_mesh::Preset;
use aether_wait::{soon, until};
use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::env::now;

fn channel(last: u8) -> Channel {
    let mut id = [7; 32];
    id[31] = last;
    Channel { name: "same".to_owned(), id: Hash::from_bytes(id) }
}

/// Returns two connected nodes of different private meshes.
async fn strangers() -> (Node, Node) {
    let one = Node::builder(Preset::Local).secret("one").spawn().await.unwrap();
    let other = Node::builder(Preset::Local).secret("other").spawn().await.unwrap();
    other.dial_all(one.addresses().await.unwrap()).await.unwrap();
    until("a connection", async || one.silences().contains_key(&other.id())).await;
    (one, other)
}

#[tokio::test]
async fn an_outsider_needs_the_whole_id_and_is_accepted_for_that_group_alone() {
    let (host, guest) = strangers().await;
    let shared = Participants::new(&host, &channel(1).id);
    let mut listener = shared.listen(&channel(1)).await.unwrap();
    let hidden = Participants::new(&host, &channel(2).id);
    let _hidden = hidden.listen_proved(&channel(2)).await.unwrap();
    let own = Participants::new(&guest, &channel(1).id);
    let refused = own.open(host.id(), &channel(3)).await;
    assert!(matches!(refused, Err(OpenError::NotTaken { .. })), "{refused:?}");
    assert_eq!(shared.to_ask().await, [].into());
    assert_eq!(own.to_ask().await, [].into());

    let _stream = own.open(host.id(), &channel(1)).await.unwrap();
    assert_eq!(soon("a stream", listener.next()).await.unwrap().peer(), guest.id());
    assert_eq!(shared.to_ask().await, [guest.id()].into());
    assert_eq!(own.to_ask().await, [host.id()].into());
    assert_eq!(hidden.to_ask().await, [].into());
}

#[tokio::test]
async fn an_outsider_that_echoes_the_proof_is_not_accepted() {
    let (host, guest) = strangers().await;
    let mut incoming = guest.accept_shared_streams(proofs::NAME).await.unwrap();
    let echo = async {
        let mut stream = incoming.next().await.unwrap();
        let mut proof = [0; 32];
        stream.read_exact(&mut proof).await.unwrap();
        stream.write_all(&proof).await.unwrap();
        stream.flush().await.unwrap();
        stream
    };
    let channel = channel(1);
    let own = Participants::new(&host, &channel.id);
    let (opened, _stream) = tokio::join!(own.open(guest.id(), &channel), soon("a proof", echo));
    assert!(matches!(opened, Err(OpenError::NotTaken { .. })), "{opened:?}");
    assert_eq!(own.to_ask().await, [].into());
}

#[tokio::test]
async fn wrong_proofs_are_judged_one_at_a_time() {
    let (host, guest) = strangers().await;
    let _listener = Participants::new(&host, &channel(0).id).listen(&channel(0)).await.unwrap();
    let own = Participants::new(&guest, &channel(1).id);
    let guesses: Vec<_> = (1..=6).map(channel).collect();
    let begun = now();
    let answers = join_all(guesses.iter().map(|guess| own.open_proved(host.id(), guess))).await;
    assert!(answers.iter().all(|answer| matches!(answer, Ok(None))), "{answers:?}");
    assert!(begun.elapsed() >= 5 * proofs::PENALTY);
}
