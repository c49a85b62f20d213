//! A single run: one replica is filled, and a new one fetches all of it.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, Instant},
};

use aether_crdt::{Document, Space, Spaces, document::Template};
use aether_mesh::{Node, Preset};
use anyhow::{Context as _, Result};
use automerge::{
    Automerge, Change,
    sync::{Message, State, SyncDoc as _},
};
use ciborium::Value;
use peer_sample::now;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::{
    process::{fresh_within, output_within, peer},
    subjects::outbound_bytes,
    works::{
        crdt::{WORK, trial::random_pair},
        documents::{
            history::History,
            trial::{splice, text, text_of, typed_automerge},
        },
        runs,
    },
};

pub(super) const IROH_DOCS: &str = "peer-iroh-docs";
const NAME: &str = "bench";
/// The time limit of a run, most of which fills the first replica.
const DEADLINE: Duration = Duration::from_secs(900);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(super) fetch: Subject,
    /// The number of keys, or the most edits.
    pub(super) count: usize,
    /// Without a trace, the edits are generated.
    pub(super) trace: Option<PathBuf>,
    pub(super) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Subject {
    /// A map that was written so many keys at a time.
    Keys { batch: usize },
    /// As many keys in iroh-docs.
    IrohDocs,
    /// A document that was edited as fast as it goes.
    Coalesced,
    /// A document with a change and an entry for each edit.
    Keystrokes,
    /// Automerge, with a change for each edit.
    Automerge,
    /// Automerge, with the changes that Aether coalesces the edits into.
    AutomergeCoalesced,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The trial's count.
    #[serde(default)]
    pub(super) count: usize,
    pub(super) seconds: f64,
    /// The part of those seconds in which a node opens the document that it has stored.
    #[serde(default)]
    pub(super) opening: f64,
    /// The bytes of both directions, without the transport's own. iroh-docs reports none.
    #[serde(default)]
    pub(super) bytes: u64,
    is_intact: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "ended with other content";

    fn is_clean(&self) -> bool {
        self.is_intact
    }

    fn summary(&self) -> String {
        match self.bytes {
            0 => format!("{:.3} s", self.seconds),
            bytes => format!("{:.3} s, {bytes} bytes", self.seconds),
        }
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> Result<Sample> {
        let trial = Self { seed, ..self.clone() };
        match self.fetch {
            Subject::IrohDocs => trial.iroh_docs().await,
            _ => fresh_within(DEADLINE, WORK, &trial).await,
        }
    }

    fn is_peer(&self) -> bool {
        self.fetch == Subject::IrohDocs
    }
}

impl Trial {
    /// Runs the trial in this process.
    pub(crate) async fn sample(&self) -> Result<Sample> {
        let history = || History::new(self.trace.as_deref(), self.count, self.seed);
        match self.fetch {
            Subject::Keys { batch } => self.keys(batch).await,
            Subject::IrohDocs => self.iroh_docs().await,
            Subject::Coalesced | Subject::Keystrokes => self.document(&history()?).await,
            Subject::Automerge => {
                let history = history()?;
                self.automerge(typed_automerge(&history)?, &history)
            }
            Subject::AutomergeCoalesced => {
                let history = history()?;
                self.automerge(self.coalesced_automerge(&history).await?, &history)
            }
        }
    }

    async fn iroh_docs(&self) -> Result<Sample> {
        let program = peer(IROH_DOCS).context("run testnet/peers/build.sh peer-iroh-docs")?;
        let Self { count, seed, .. } = *self;
        let arguments = [format!("--keys={count}"), format!("--seed={seed}"), "--folder=.".into()];
        let sample: Sample = output_within(DEADLINE, &program, &arguments).await?;
        Ok(Sample { count, ..sample })
    }

    async fn keys(&self, batch: usize) -> Result<Sample> {
        let pair = Pair::start().await?;
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        let rows = (0..self.count).map(|_| random_pair(&mut rng));
        let rows: Vec<_> = rows.map(|(key, value)| (key, Value::Bytes(value))).collect();
        let map = pair.space.map::<Vec<u8>, Value>(NAME);
        for some in rows.chunks(batch) {
            let puts = some.iter().try_fold(map.batch(), |puts, (key, value)| puts.put(key, value));
            map.write(puts?).await?;
        }

        let (joined, started) = pair.fetch().await?;
        let seconds = started.elapsed().as_secs_f64();
        let map = joined.map::<Vec<u8>, Value>(NAME);
        let found = map.iter().collect::<Result<BTreeMap<_, _>, _>>()?;
        let is_intact = found == BTreeMap::from_iter(rows);
        Ok(Sample { count: self.count, seconds, opening: 0.0, bytes: pair.stop().await, is_intact })
    }

    async fn document(&self, history: &History) -> Result<Sample> {
        let pair = Pair::start().await?;
        // The original stays loaded, like Automerge's.
        let _original = self.replay(&pair.space, history).await?;

        let (joined, started) = pair.fetch().await?;
        let stored = now();
        let found = joined.document_from(NAME, &Template::text()).view(text).await??;
        let opening = stored.elapsed().as_secs_f64();
        let seconds = started.elapsed().as_secs_f64();
        let is_intact = found == history.end;
        Ok(Sample { count: self.count, seconds, opening, bytes: pair.stop().await, is_intact })
    }

    async fn replay(&self, space: &Space, history: &History) -> Result<Document> {
        let document = space.document_from(NAME, &Template::text());
        for one in history.edits.clone() {
            document.change(move |edit| splice(edit, &one)).await?;
            if self.fetch == Subject::Keystrokes {
                document.durable().await?;
            }
        }
        document.durable().await?;
        Ok(document)
    }

    async fn coalesced_automerge(&self, history: &History) -> Result<Automerge> {
        let pair = Pair::start().await?;
        let original = self.replay(&pair.space, history).await?;
        let batch = original.changes_since(Vec::new()).await?.next().await?;
        pair.stop().await;
        let changes = batch.changes.into_iter().map(|change| Change::from_bytes(change.bytes));
        let mut document = Automerge::new();
        document.apply_changes(changes.collect::<Result<Vec<_>, _>>()?)?;
        Ok(document)
    }

    /// Syncs an empty document. It speaks first, which spares Automerge a second Bloom filter.
    fn automerge(&self, original: Automerge, history: &History) -> Result<Sample> {
        let heads = original.get_heads();
        let mut original = Side { document: original, state: State::new() };
        let mut copy = Side { document: Automerge::new(), state: State::new() };
        let mut bytes = 0;
        let started = now();
        while copy.document.get_heads() != heads {
            bytes += copy.tell(&mut original)? + original.tell(&mut copy)?;
        }
        let found = text_of(&copy.document)?;
        let seconds = started.elapsed().as_secs_f64();
        let is_intact = found == history.end;
        Ok(Sample { count: self.count, seconds, opening: 0.0, bytes, is_intact })
    }
}

/// One end of Automerge's sync protocol.
struct Side {
    document: Automerge,
    state: State,
}

impl Side {
    /// Delivers the next message, and returns its length.
    fn tell(&mut self, other: &mut Self) -> Result<u64> {
        let message = self.document.generate_sync_message(&mut self.state);
        let bytes = message.context("Automerge's sync has stalled")?.encode();
        other.document.receive_sync_message(&mut other.state, Message::decode(&bytes)?)?;
        Ok(bytes.len() as u64)
    }
}

/// A node with a space, and another that hasn't met it yet.
struct Pair {
    nodes: [Node; 2],
    space: Space,
    spaces: [Spaces; 2],
    _folder: TempDir,
}

impl Pair {
    async fn start() -> Result<Self> {
        let folder = tempfile::tempdir_in(".")?;
        let node = |name: &str| {
            Node::builder(Preset::Local).mesh(NAME).data(folder.path().join(name)).spawn()
        };
        let nodes = [node("one").await?, node("other").await?];
        let spaces = [Spaces::open(&nodes[0]).await?, Spaces::open(&nodes[1]).await?];
        Ok(Self { nodes, space: spaces[0].create(NAME).await?, spaces, _folder: folder })
    }

    /// Returns the other node's replica once all entries are on its disk, and when it began.
    async fn fetch(&self) -> Result<(Space, Instant)> {
        let ticket = self.space.ticket().await?.to_string();
        let started = now();
        let joined = self.spaces[1].join(&ticket).await?;
        self.space.synced().await?;
        Ok((joined, started))
    }

    /// Stops the nodes, and returns the bytes that they have sent, of all protocols.
    async fn stop(self) -> u64 {
        let bytes = self.nodes.iter().map(|node| outbound_bytes(&node.metrics().encode())).sum();
        futures::join!(self.nodes[0].shutdown(), self.nodes[1].shutdown());
        bytes
    }
}
