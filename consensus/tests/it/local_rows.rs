//! Rows that each member keeps as it likes, and rows that don't decode.

use std::time::Duration;

use aether_consensus::{Context, Group, Options, RowError, State, StateMachine};
use aether_store::{Batch, Durability};

use crate::groups::{Mesh, soon};

/// Counts its commands. Notes the even ones in agreed rows, and all in local ones if it keeps any.
struct Diary(Duration);

impl StateMachine for Diary {
    type Command = String;
    type Reply = Result<u64, RowError>;

    fn local_history(&self) -> Option<Duration> {
        Some(self.0)
    }

    fn apply(&self, _: &Context<'_>, text: String, state: &mut State<'_>) -> Self::Reply {
        if text.is_empty() {
            state.try_read::<String>(b"count")?;
        }
        let count = state.try_read::<u64>(b"count")?.unwrap_or(0);
        state.write(b"count", &(count + 1));
        if count % 2 == 0 {
            state.put(&count.to_be_bytes(), vec![0]);
        }
        if !self.0.is_zero() {
            state.local().put(&count.to_be_bytes(), vec![1]);
        }
        Ok(count + 1)
    }
}

async fn open(mesh: &Mesh, index: usize, kept: Duration) -> Group<Diary> {
    Group::open(mesh.node(index), &mesh.genesis(1), Diary(kept), Options::default()).await.unwrap()
}

async fn notes(group: &Group<Diary>, height: u64) -> Vec<u8> {
    let reader = soon("the blocks", group.reader_from(height)).await.unwrap();
    let forward = reader.read(|view| view.scan(&[0])).unwrap();
    let backward = reader.read(|view| view.last(&[0][..]..&[1][..], usize::MAX)).unwrap();
    assert!(backward.into_iter().rev().eq(forward.clone()));
    forward.into_values().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn local_rows_differ_between_members_and_come_back_from_the_blocks() {
    let mesh = Mesh::new("diary", 2).await;
    let validator = open(&mesh, 0, Duration::ZERO).await;
    let mut all = Vec::new();
    while validator.status().await.unwrap().checkpoint == 0 {
        let text = "x".repeat(if all.len() < 80 { 60_000 } else { 1 });
        soon("a command", validator.submit(&text)).await.unwrap();
        all.push(u8::from(all.len() % 2 == 1));
    }
    let height = validator.status().await.unwrap().height;
    assert!(!notes(&validator, height).await.contains(&1));
    let late = open(&mesh, 1, Duration::MAX).await;
    assert_eq!(notes(&late, height).await, all);
    assert_eq!(late.query_local(|_, view| view.get(&1_u64.to_be_bytes())).await.unwrap(), None);
    late.shutdown().await;

    // A repair leaves the note of a divergence, and no local rows.
    let note = [validator.id().as_hash().as_ref(), &[12][..]].concat();
    validator.shutdown().await;
    let store = mesh.node(0).store();
    let mut batch = Batch::new();
    batch.put(&store.keyspace("groups").unwrap(), note, &[]);
    store.commit(batch, Durability::Buffered).await.unwrap();
    for index in 0..2 {
        assert_eq!(notes(&open(&mesh, index, Duration::MAX).await, height).await, all);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_of_another_type_is_an_error() {
    let mesh = Mesh::new("types", 1).await;
    let group = open(&mesh, 0, Duration::ZERO).await;
    assert_eq!(soon("a command", group.submit(&String::new())).await.unwrap().reply, Ok(1));
    let error = soon("a command", group.submit(&String::new())).await.unwrap().reply.unwrap_err();
    assert!(error.to_string().starts_with("row \"count\" does not decode as"), "{error}");
    let reader = group.reader().await.unwrap();
    assert_eq!(reader.read(|view| view.try_read::<String>(b"count")).unwrap(), Err(error));
    assert_eq!(reader.read(|view| view.read::<String>(b"count")).unwrap(), None);
}
