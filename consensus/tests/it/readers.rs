//! The hook at a block's end, and reads off the thread that votes.

use std::sync::mpsc;

use aether_consensus::{
    Context, Group, Options, State, StateMachine, View,
    raft::{self, RaftGroup},
};

use crate::groups::{Mesh, soon};

/// Notes each command in one row, and moves it to another at the end of the block.
struct Sealing;

impl StateMachine for Sealing {
    type Command = u64;
    type Reply = ();

    fn apply(&self, _: &Context<'_>, number: u64, state: &mut State<'_>) {
        state.write(b"open", &number);
    }

    fn end(&self, _: &Context<'_>, state: &mut State<'_>) {
        if let Some(number) = state.get(b"open") {
            state.put(b"sealed", number);
            state.remove(b"open");
        }
    }
}

fn sealed(view: &View<'_>) -> Option<u64> {
    view.read(b"sealed")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_goes_on_during_a_read_which_sees_one_height() {
    let mesh = Mesh::new("readers", 1).await;
    let group =
        Group::open(mesh.node(0), &mesh.genesis(1), Sealing, Options::default()).await.unwrap();
    let height = soon("a command", group.submit(&1)).await.unwrap().height;
    let reader = group.reader().await.unwrap();
    let (resume, resumed) = mpsc::channel();
    let read = move || reader.read(|view| resumed.recv().map(|()| sealed(view)));
    let reading = tokio::task::spawn_blocking(read);
    let commands = async {
        for number in 2..=30 {
            group.submit(&number).await.unwrap();
        }
    };
    let (later, ()) =
        soon("commands", async { tokio::join!(group.reader_from(height + 20), commands) }).await;
    assert!(later.unwrap().height() >= height + 20);
    assert_eq!(group.reader().await.unwrap().read(sealed).unwrap(), Some(30));
    group.shutdown().await;
    resume.send(()).unwrap();
    assert_eq!(reading.await.unwrap().unwrap(), Ok(Some(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_entry_ends_like_a_block() {
    let mesh = Mesh::new("ends", 1).await;
    let group =
        RaftGroup::found(mesh.node(0), "ends", 1, Sealing, raft::Options::default()).await.unwrap();
    soon("a command", group.submit(&1)).await.unwrap();
    assert_eq!(group.snapshot().await.unwrap().read(sealed).unwrap(), Some(1));
}
