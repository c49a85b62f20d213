//! A lone validator whose store is repaired: it keeps every block that is left anywhere, and
//! doesn't go on without the others.

use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
};

use aether_consensus::{
    Condition, Context, Genesis, Group, Objection, Options, RepairedGroup, State, StateMachine,
    mark_repaired,
    proto::record::{LogState, Record},
};
use aether_light::Choice;
use aether_store::{Batch, DamagedStore, Durability, Store, files::FileExt as _};

use crate::groups::{Mesh, soon};

/// The second command, which is easy to find in a file.
const MARKED: &str = "the-command-that-is-damaged";
const JOURNAL: &str = "engine/0.jnl";

/// Counts its commands, so that only blocks hold their text.
struct Count;

impl StateMachine for Count {
    type Command = String;
    type Reply = u64;

    fn apply(&self, _: &Context<'_>, _: String, state: &mut State<'_>) -> u64 {
        let count = state.read::<u64>(b"count").unwrap_or(0) + 1;
        state.write(b"count", &count);
        count
    }
}

struct Lone {
    mesh: Mesh,
    genesis: Genesis,
}

impl Lone {
    /// Applies three commands, of which each is stored by another write.
    async fn new() -> Self {
        let mesh = Mesh::new("repaired", 1).await;
        let lone = Self { genesis: mesh.genesis(1), mesh };
        for command in ["first", MARKED, "third"] {
            lone.submit(command).await;
        }
        lone
    }

    async fn open(&self) -> Group<Count> {
        Group::open(self.mesh.node(0), &self.genesis, Count, Options::default()).await.unwrap()
    }

    async fn submit(&self, command: &str) -> u64 {
        let group = self.open().await;
        let applied = soon("a command", group.submit(&command.to_owned())).await.unwrap();
        group.shutdown().await;
        applied.reply
    }

    /// Removes the final blocks from the vote log, as its rotation does.
    async fn rotate_log(&self) {
        let store = self.mesh.node(0).store();
        let id = self.genesis.id().unwrap();
        let opened = store.log_apart(&format!("group-{:.32}", id.to_string())).unwrap();
        let records =
            opened.records.iter().map(|bytes| match Record::decode(&id, bytes).unwrap() {
                Record::Certificate(last) if matches!(last.vote().choice, Choice::Finalize(_)) => {
                    Record::Floor { through: (0, last.vote().view) }
                }
                other => other,
            });
        let needed = LogState::replay(0, &records.collect::<Vec<_>>()).records();
        let mut batch = Batch::new();
        batch.rewrite(&opened.log, needed.iter().map(Record::encode).collect());
        store.commit(batch, Durability::Synced).await.unwrap();
    }

    async fn repair_after(&mut self, damage: fn(&Path)) -> RepairedGroup {
        let closing = self.mesh.node(0).store().ending();
        self.mesh.stop(0).await;
        let folder = self.mesh.data(0).join("store");
        let id = self.genesis.id().unwrap();
        let repair = move || {
            assert!(closing.wait(crate::groups::TIMEOUT));
            damage(&folder);
            let old = folder.with_extension("damaged");
            fs::rename(&folder, &old).unwrap();
            let options = aether_store::Options::default();
            let damaged = DamagedStore::open(old, &options).unwrap();
            let copy = Store::open(folder, options).unwrap();
            let stats = damaged.copy(&copy, &[]).unwrap();
            mark_repaired(&damaged, &copy, &stats, &[id]).unwrap()[0]
        };
        let repaired = tokio::task::spawn_blocking(repair).await.unwrap();
        self.mesh.start(0).await;
        repaired
    }
}

fn spoil(store: &Path, offset: usize) {
    let journal = File::options().write(true).open(store.join(JOURNAL)).unwrap();
    journal.write_all_at(&[0xff; 4], offset as u64).unwrap();
}

fn spoil_marked(store: &Path) {
    let mut bytes = Vec::new();
    File::open(store.join(JOURNAL)).unwrap().take(1 << 20).read_to_end(&mut bytes).unwrap();
    let offset = bytes.windows(MARKED.len()).position(|window| window == MARKED.as_bytes());
    spoil(store, offset.unwrap());
}

fn empty_journal(store: &Path) {
    fs::write(store.join(JOURNAL), "").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_are_taken_from_the_rest_of_the_journal_and_from_the_log() {
    type Damage = fn(&Path);
    let cases: [(&str, Damage, bool); 4] = [
        ("the first write", |store| spoil(store, 0), false),
        ("a block", spoil_marked, true),
        ("the journal", empty_journal, true),
        ("the engine", |store| fs::remove_dir_all(store.join("engine")).unwrap(), true),
    ];
    let trials = cases.map(|(what, damage, has_log)| async move {
        let mut lone = Lone::new().await;
        if !has_log {
            lone.rotate_log().await;
        }
        let repaired = lone.repair_after(damage).await;
        assert_eq!(repaired.kept, Some(repaired.reached), "{what}");
        assert!(!repaired.may_lack_more, "{what}");
        assert_eq!(lone.submit("fourth").await, 4, "{what}");
    });
    futures::future::join_all(trials).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_block_before_the_last_snapshot_costs_no_state() {
    let mut lone = Lone::new().await;
    let group = lone.open().await;
    let large = "x".repeat(60_000);
    while group.status().await.unwrap().checkpoint == 0 {
        soon("a command", group.submit(&large)).await.unwrap();
    }
    group.shutdown().await;
    let count = lone.submit("last").await;
    lone.rotate_log().await;
    let repaired = lone.repair_after(spoil_marked).await;
    assert!(repaired.kept == Some(repaired.reached) && repaired.pruned > 0, "{repaired:?}");
    assert_eq!(lone.submit("next").await, count + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_that_lost_final_blocks_goes_on_only_by_a_recovery() {
    let mut lone = Lone::new().await;
    lone.rotate_log().await;
    let repaired = lone.repair_after(spoil_marked).await;
    let group = lone.open().await;
    let status = group.status().await.unwrap();
    assert!(repaired.kept == Some(status.height) && !status.is_voting, "{repaired:?}");
    let behind_by = group.progress().await.unwrap().behind_by;
    assert_eq!(behind_by, Some(repaired.reached - status.height));
    let node = lone.mesh.node(0);
    let mut plan = group.plan_recovery(node, &[]).await.unwrap();
    assert_eq!(std::mem::take(&mut plan.objections), [Objection::Behind(repaired.reached)]);
    group.recover(node, &plan).await.unwrap();
    assert_eq!(lone.submit("second").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_that_only_the_pruned_votes_show_costs_the_vote() {
    let mut lone = Lone::new().await;
    lone.rotate_log().await;
    let repaired = lone.repair_after(empty_journal).await;
    assert!(repaired.kept == Some(0) && repaired.may_lack_more, "{repaired:?}");
    crate::trust::reach(lone.mesh.node(0), &lone.open().await, Condition::Unadmitted).await;
}
