//! The order of the host's writes. Each test runs the rounds itself.

use std::sync::Arc;

use aether_mesh::Preset;

use super::*;
use crate::{Context, State, StateMachine, error::SubmitError, raft::Options};

/// Stores each command as a key.
struct Keys;

impl StateMachine for Keys {
    type Command = u8;
    type Reply = ();

    fn apply(&self, _: &Context<'_>, key: u8, state: &mut State<'_>) {
        state.put(&[key], Vec::new());
    }
}

impl Host {
    /// Returns a host with one group, of which it is the only voter.
    async fn with_group(mesh: &str) -> (Self, Opened) {
        let node = Node::builder(Preset::Local).mesh(mesh).spawn().await.unwrap();
        let mut host = Self::open(node, mpsc::channel(1).0, mpsc::channel(1).0).unwrap();
        let opening = host.ask_to_open();
        host.settle().await;
        (host, opening.await.unwrap().unwrap())
    }

    fn ask_to_open(&mut self) -> oneshot::Receiver<Result<Opened, OpenError>> {
        let (reply, opening) = oneshot::channel();
        let target = Target::Found("keys".to_owned(), 1);
        self.on_admin(Admin::Open(target, (Arc::new(Keys), Options::default(), reply)));
        opening
    }

    fn submit(&mut self, group: &Opened, key: u8) -> impl Future<Output = bool> + use<> {
        let (reply, applied) = oneshot::channel::<Result<_, SubmitError>>();
        // CBOR encodes a small number as itself.
        let request = GroupRequest::Submit(vec![key], reply);
        self.on_request(Request::Group(group.slot, group.run, request));
        async { matches!(applied.await, Ok(Ok(_))) }
    }

    async fn complete_commit(&mut self) {
        let result = (&mut self.commit.as_mut().unwrap().writing.ticket).await;
        self.on_committed(result);
    }

    /// Runs rounds until no commit is left.
    async fn settle(&mut self) {
        self.finish_round();
        while self.commit.is_some() {
            self.complete_commit().await;
            self.finish_round();
        }
    }
}

/// A follower applies entries that it hasn't synced yet. Their rows must not reach the disk first.
#[tokio::test]
async fn rows_are_written_only_after_the_entries_of_their_round_are_synced() {
    let (mut host, group) = Host::with_group("host-rows").await;
    let first = host.submit(&group, 1);
    host.settle().await;
    assert!(first.await);

    let _second = host.submit(&group, 2);
    host.on_tick();
    host.finish_round();
    assert!(host.rows.is_none());
    host.complete_commit().await;
    assert!(host.rows.is_some());
}

#[tokio::test]
async fn a_group_that_is_closed_during_a_checkpoint_opens_after_the_next() {
    let (mut host, group) = Host::with_group("host-reopen").await;
    let mut opening = host.ask_to_open();
    host.finish_round();

    // This entry is not in the checkpoint that is being written.
    let _command = host.submit(&group, 1);
    host.finish_round();
    let end = host.replicas[&group.slot].raft.log().indexes().end;
    host.close(group.slot, SubmitError::Closed);
    host.complete_commit().await;
    assert!(opening.try_recv().is_err());

    host.settle().await;
    opening.await.unwrap().unwrap();
    // The new leader has added an entry of its own.
    assert_eq!(host.replicas[&group.slot].raft.log().indexes().end, end + 1);
}

/// A full disk keeps a commit from completing.
#[tokio::test]
async fn a_lone_voter_shows_nothing_of_a_command_until_its_commit_completes() {
    let (mut host, group) = Host::with_group("host-durable").await;
    let shown = || {
        let published = group.published.borrow();
        let snapshot = crate::raft::Snapshot::new(&group.storage, &published).unwrap();
        (published.status.applied, snapshot.read(|view| view.scan(&[]).len()).unwrap())
    };
    let (applied, _) = shown();
    let mut reply = Box::pin(host.submit(&group, 1));
    for _ in 0..3 {
        host.finish_round();
        host.on_tick();
        assert_eq!(futures::FutureExt::now_or_never(&mut reply), None);
        assert_eq!(shown(), (applied, 0));
    }
    host.settle().await;
    assert!(reply.await);
    assert_eq!(shown(), (applied + 1, 1));
}
