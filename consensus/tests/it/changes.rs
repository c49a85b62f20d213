//! Subscriptions to changed rows, under both engines.

use aether_consensus::{
    ChangesError, Context, Group, Options, RowChanges, State, StateMachine,
    raft::{self, RaftGroup, proto::Config},
};

use crate::groups::{Counter, Mesh, TIMEOUT, soon};

/// A state machine whose commands set rows to values of a given length, or remove them.
struct Table;

type Writes = Vec<(u8, Option<usize>)>;

impl StateMachine for Table {
    type Command = Writes;
    type Reply = ();

    fn change_history(&self) -> usize {
        1 << 20
    }

    fn apply(&self, _: &Context<'_>, writes: Writes, state: &mut State<'_>) {
        for (key, len) in writes {
            match len {
                Some(len) => state.put(&[key], vec![key; len]),
                None => state.remove(&[key]),
            }
        }
    }
}

async fn next(changes: &mut RowChanges) -> Result<(u64, Writes), ChangesError> {
    let next = soon("changes", changes.next()).await?;
    let rows = next.rows.into_iter().map(|(key, value)| (key[0], value.map(|it| it.len())));
    Ok((next.height, rows.collect()))
}

fn is_compacted<T>(result: Result<T, ChangesError>) -> bool {
    matches!(result, Err(ChangesError::Compacted { .. }))
}

/// Writes at one member, and subscribes to keys 2 and 3 at another. Returns the last height.
async fn follow(
    submit: impl AsyncFn(Writes) -> u64,
    subscribe: impl Fn(std::ops::Range<&[u8]>, u64) -> Result<RowChanges, ChangesError>,
) -> u64 {
    let keys = || &[2][..]..&[4][..];
    let first = submit(vec![(2, Some(1))]).await;
    let mut live = subscribe(keys(), first).unwrap();
    let both = submit(vec![(3, Some(9)), (1, Some(1)), (2, Some(2)), (3, Some(3))]).await;
    submit(vec![(4, Some(4))]).await;
    let removal = submit(vec![(2, None)]).await;
    let expected = [(both, vec![(2, Some(2)), (3, Some(3))]), (removal, vec![(2, None)])];
    for expected in &expected {
        assert_eq!(next(&mut live).await.as_ref(), Ok(expected));
    }
    let mut past = subscribe(keys(), first).unwrap();
    assert_eq!(next(&mut past).await.as_ref(), Ok(&expected[0]));

    let large = submit(vec![(2, Some(2 << 20))]).await;
    assert_eq!(next(&mut live).await, Ok((large, vec![(2, Some(2 << 20))])));
    assert!(is_compacted(next(&mut past).await) && is_compacted(subscribe(keys(), first)));
    large
}

fn raft_options() -> raft::Options {
    raft::Options { timeout: TIMEOUT, ..raft::Options::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simplex_member_streams_changes_until_it_stops() {
    let mesh = Mesh::new("changes", 2).await;
    let genesis = mesh.genesis(1);
    let open = async |index| {
        Group::open(mesh.node(index), &genesis, Table, Options::default()).await.unwrap()
    };
    let (writer, reader) = (open(0).await, open(1).await);
    let submit = async |writes| soon("a write", writer.submit(&writes)).await.unwrap().height;
    let last = follow(submit, |keys, after| reader.changes(keys, after)).await;

    let mut changes = reader.changes(.., last).unwrap();
    reader.shutdown().await;
    assert_eq!(next(&mut changes).await, Err(ChangesError::Closed));
    let reader = open(1).await;
    assert!(is_compacted(reader.changes(.., last - 1)));
    let mut changes = reader.changes(.., changes.after().max(height(&reader).await)).unwrap();
    assert_eq!((submit(vec![(7, None)]).await, vec![(7, None)]), next(&mut changes).await.unwrap());
}

async fn height(group: &Group<Table>) -> u64 {
    group.query_local(|_, view| view.height()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_member_streams_changes_until_it_stops() {
    let mesh = Mesh::new("raft-changes", 2).await;
    let writer = RaftGroup::found(mesh.node(0), "table", 1, Table, raft_options()).await.unwrap();
    let ticket = writer.ticket(mesh.node(0)).await.unwrap();
    let reader = RaftGroup::join(mesh.node(1), &ticket, Table, raft_options()).await.unwrap();
    reader.snapshot().await.unwrap();
    let submit = async |writes| writer.submit(&writes).await.unwrap().height;
    let last = follow(submit, |keys, after| reader.changes(keys, after)).await;

    let mut changes = reader.changes(.., last).unwrap();
    reader.shutdown().await;
    assert_eq!(next(&mut changes).await, Err(ChangesError::Closed));
    let reader = RaftGroup::reopen(mesh.node(1), "table", Table, raft_options()).await.unwrap();
    assert!(is_compacted(reader.changes(.., last - 1)));
    let mut changes = reader.changes(.., changes.after()).unwrap();
    assert_eq!((submit(vec![(7, None)]).await, vec![(7, None)]), next(&mut changes).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simplex_member_has_no_changes_from_before_its_snapshot() {
    let mesh = Mesh::new("changes-snapshot", 2).await;
    let genesis = mesh.genesis(1);
    let open = async |index| {
        Group::open(mesh.node(index), &genesis, Table, Options::default()).await.unwrap()
    };
    let writer = open(0).await;
    let submit = async |writes| soon("a write", writer.submit(&writes)).await.unwrap().height;
    while writer.status().await.unwrap().checkpoint == 0 {
        submit(vec![(1, None); 20_000]).await;
    }
    let late = open(1).await;
    let after = soon("a query", late.query(|_, view| view.height())).await.unwrap();
    let retained_after = late.status().await.unwrap().begins_after;
    let compacted = ChangesError::Compacted { after: 0, retained_after };
    assert_eq!(late.changes(.., 0).err(), Some(compacted));
    let mut changes = late.changes(.., after).unwrap();
    assert_eq!((submit(vec![(7, None)]).await, vec![(7, None)]), next(&mut changes).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_member_has_no_changes_from_before_its_snapshot() {
    let mesh = Mesh::new("raft-changes-snapshot", 2).await;
    let raft = Config { retain: 0, ..Config::default() };
    let options = raft::Options { raft, ..raft_options() };
    let writer = RaftGroup::found(mesh.node(0), "table", 1, Table, options).await.unwrap();
    let ticket = writer.ticket(mesh.node(0)).await.unwrap();
    let submit = async |writes| writer.submit(&writes).await.unwrap().height;
    let mut reader = RaftGroup::join(mesh.node(1), &ticket, Table, options).await.unwrap();
    // The leader retains log entries for a member until it considers that member dead, so this may
    // take several tries.
    soon("a snapshot", async {
        loop {
            let before = reader.snapshot().await.unwrap().index();
            reader.clone().shutdown().await;
            submit(vec![(1, None)]).await;
            tokio::time::sleep(2 * raft.election).await;
            reader = RaftGroup::reopen(mesh.node(1), "table", Table, options).await.unwrap();
            reader.snapshot().await.unwrap();
            if is_compacted(reader.changes(.., before)) {
                break;
            }
        }
    })
    .await;
    // A member that stalls for an election timeout needs another snapshot.
    let follow_one = async || {
        let mut changes = reader.changes(.., reader.snapshot().await.unwrap().index())?;
        assert_eq!((submit(vec![(7, None)]).await, vec![(7, None)]), next(&mut changes).await?);
        Ok(())
    };
    soon("changes", async { while follow_one().await != Ok::<_, ChangesError>(()) {} }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn there_is_no_history_unless_the_state_machine_asks_for_one() {
    let mesh = Mesh::new("no-changes", 1).await;
    let simplex = mesh.open(0, &mesh.genesis(1)).await;
    let raft = RaftGroup::found(mesh.node(0), "counter", 1, Counter, raft_options()).await.unwrap();
    assert_eq!(simplex.changes(.., 0).err(), Some(ChangesError::Disabled));
    assert_eq!(raft.changes(.., 0).err(), Some(ChangesError::Disabled));
}
