//! A validator for [`kills`](super::kills). Each of its writers submits numbered commands, one at a
//! time.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_consensus::{Context, Group, Options, State, StateMachine, SubmitError, View};
use ciborium::Value;
use peer_sample::{
    group::{COMMAND, Leader},
    print,
};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::member::{Host, open};

/// The number of writers per validator. In total, their commands in flight fill 16 blocks.
const WRITERS: u64 = 4096;
const FAULTS: &[u8] = b"faults";

/// The number of the last acknowledged command, by writer.
pub(super) type Acknowledged = BTreeMap<u64, u64>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Start the writers, with ids that are unique to this round.
    Write { round: u64 },
    /// The response is [`Acknowledged`].
    Acknowledged,
    /// Check the state against these acknowledged commands. The response is [`Audit`].
    Audit(Acknowledged),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Audit {
    height: u64,
    /// Commands that were acknowledged but are missing from the state.
    lost: u64,
    /// Commands that were applied twice, or out of their writer's order.
    faults: u64,
}

impl Audit {
    fn of(view: &View<'_>, expected: &Acknowledged) -> Self {
        let lost = |(writer, number): (&u64, &u64)| {
            number.saturating_sub(view.read(&writer.to_be_bytes()).unwrap_or(0))
        };
        let faults = view.read(FAULTS).unwrap_or(0);
        Self { height: view.height(), lost: expected.iter().map(lost).sum(), faults }
    }

    pub(super) const fn is_clean(&self) -> bool {
        self.lost == 0 && self.faults == 0
    }
}

impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "height {}, {} lost, {} out of order", self.height, self.lost, self.faults)
    }
}

/// A state machine that stores each writer's last sequence number.
struct Sequences;

impl StateMachine for Sequences {
    /// The writer id, the sequence number, and padding.
    type Command = (u64, u64, Value);
    type Reply = ();

    fn apply(&self, _: &Context<'_>, (writer, number, _): Self::Command, state: &mut State<'_>) {
        let key = writer.to_be_bytes();
        if state.read(&key).unwrap_or(0_u64) + 1 == number {
            state.write(&key, &number);
        } else {
            state.write(FAULTS, &(state.read(FAULTS).unwrap_or(0_u64) + 1));
        }
    }
}

/// Runs a validator until it is killed.
pub async fn run(host: &Host) -> anyhow::Result<()> {
    let mut leader = Leader::default();
    // Archiving blocks would use a gigabyte per minute on each validator.
    let options = Options { archives: false, ..Options::default() };
    let (_nodes, groups) = open(host, &mut leader, || Sequences, options).await?;
    let (group, acknowledged) = (&groups[0], Arc::<Mutex<Acknowledged>>::default());
    group.query(|_, _| ()).await?;
    print(&"ready")?;
    let mut writers = JoinSet::<SubmitError>::new();
    loop {
        let ask = tokio::select! {
            ask = leader.hear() => ask?,
            Some(error) = writers.join_next() => return Err(error?.into()),
        };
        let Some(ask) = ask else { return Ok(()) };
        match ask {
            Ask::Write { round } => {
                let place = u64::from(group.status().await?.place.unwrap_or(0));
                for writer in 0..WRITERS {
                    let name = (round << 8 | place) << 32 | writer;
                    writers.spawn(write(group.clone(), name, Arc::clone(&acknowledged)));
                }
                print(&())?;
            }
            Ask::Acknowledged => {
                let known = acknowledged.lock().unwrap_or_else(PoisonError::into_inner).clone();
                print(&known)?;
            }
            Ask::Audit(expected) => {
                print(&group.query(move |_, view| Audit::of(view, &expected)).await?)?;
            }
        }
    }
}

/// Writes until the member fails.
async fn write(
    group: Group<Sequences>,
    mut name: u64,
    acknowledged: Arc<Mutex<Acknowledged>>,
) -> SubmitError {
    let (mut number, mut draw) = (1, ChaCha8Rng::seed_from_u64(name));
    loop {
        let mut padding = vec![0; COMMAND - 16];
        draw.fill_bytes(&mut padding);
        match group.submit(&(name, number, Value::Bytes(padding))).await {
            Ok(_) => {
                acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(name, number);
                number += 1;
            }
            // The command may still be applied, so continue with a new writer id.
            Err(SubmitError::Expired | SubmitError::ReplyLost) => {
                (name, number) = (name + WRITERS, 1);
            }
            Err(SubmitError::Busy) => tokio::time::sleep(Duration::from_millis(10)).await,
            Err(error) => return error,
        }
    }
}
