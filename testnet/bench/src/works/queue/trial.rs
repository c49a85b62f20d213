//! A single run: the servers of one system, and the loads on them.

use std::{path::Path, time::Duration};

use futures::future::try_join_all;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::process::Command;

use super::{SIZE, TASKS_AT_A_TIME, amqp, beanstalkd, member::Ask, nats, peers};
use crate::{process::JsonProcess, works::runs};

pub(super) const MEMBERS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The system to measure.
    pub subject: Subject,
    /// The duration of each load, in seconds.
    pub seconds: u64,
    /// The seed for payloads.
    pub seed: u64,
}

/// The system to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Subject {
    Aether,
    NatsServer,
    Beanstalkd,
    RabbitMq,
}

/// The rates measured in one run, per second. A rate is 0 if the system doesn't support that load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Acknowledged publishes, one at a time.
    pub by_1: f64,
    /// Acknowledged publishes, with 64 in flight.
    pub by_64: f64,
    /// Core messages.
    pub core: f64,
    /// Tasks.
    pub tasks: f64,
    /// Jobs processed over the beanstalkd protocol.
    pub jobs: f64,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "did nothing";

    fn is_clean(&self) -> bool {
        self.by_64 + self.tasks + self.jobs > 0.0
    }

    fn summary(&self) -> String {
        format!("{self:.0?}")
    }
}

/// Random payloads.
#[derive(Clone, Debug)]
pub(super) struct Payloads(ChaCha8Rng);

impl Payloads {
    pub(super) fn new(seed: u64, stream: usize) -> Self {
        let mut draw = ChaCha8Rng::seed_from_u64(seed);
        draw.set_stream(stream as u64);
        Self(draw)
    }

    pub(super) fn next(&mut self) -> [u8; SIZE] {
        let mut payload = [0; SIZE];
        self.0.fill_bytes(&mut payload);
        payload
    }
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir_in(std::env::current_dir()?)?;
    let (path, load) = (folder.path(), (Duration::from_secs(trial.seconds), trial.seed));
    match trial.subject {
        Subject::Aether => of_aether(path, load).await,
        Subject::NatsServer => by_nats(&peers::nats_server(path).await?.ports, load).await,
        Subject::Beanstalkd => {
            let jobs = beanstalkd::jobs(&peers::beanstalkd().await?.ports, load).await?;
            Ok(Sample { jobs, ..Sample::default() })
        }
        Subject::RabbitMq => {
            let tasks = amqp::tasks(&peers::rabbitmq(path).await?.ports, load).await?;
            Ok(Sample { tasks, ..Sample::default() })
        }
    }
}

pub(super) fn start(data: &Path) -> anyhow::Result<JsonProcess> {
    let mut command = Command::new(std::env::current_exe()?);
    JsonProcess::start(command.args(["queue", "--host", &serde_json::to_string(data)?]))
}

pub(super) async fn ask<T: DeserializeOwned>(
    member: &mut JsonProcess,
    ask: Ask,
) -> anyhow::Result<T> {
    member.tell(&ask).await?;
    member.hear(TIMEOUT).await
}

async fn of_aether(folder: &Path, load: (Duration, u64)) -> anyhow::Result<Sample> {
    let members = (0..MEMBERS).map(|index| start(&folder.join(index.to_string())));
    let mut members = members.collect::<anyhow::Result<Vec<_>>>()?;
    let ticket: String = ask(&mut members[0], Ask::Create(MEMBERS as u8)).await?;
    for member in &mut members[1..] {
        ask::<String>(member, Ask::Join(ticket.clone())).await?;
    }
    let servers =
        try_join_all(members.iter_mut().map(|it| ask::<(u16, u16)>(it, Ask::Doors))).await?;
    let (nats, beanstalkd): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
    let mut sample = by_nats(&nats, load).await?;
    let work = |(index, member)| {
        let at_a_time = (TASKS_AT_A_TIME + index) / MEMBERS;
        ask::<f64>(member, Ask::Tasks { at_a_time, time: load.0, seed: load.1 * 4 + index as u64 })
    };
    sample.tasks = try_join_all(members.iter_mut().enumerate().map(work)).await?.iter().sum();
    sample.jobs = beanstalkd::jobs(&beanstalkd, load).await?;
    try_join_all(members.into_iter().map(JsonProcess::end)).await?;
    Ok(sample)
}

async fn by_nats(ports: &[u16], (time, seed): (Duration, u64)) -> anyhow::Result<Sample> {
    let (mut sample, mut payloads) = (Sample::default(), Payloads::new(seed, 0));
    nats::create_stream(ports).await?;
    for (depth, rate) in [(1, &mut sample.by_1), (64, &mut sample.by_64)] {
        for port in ports {
            let share = time / MEMBERS as u32;
            *rate += nats::publishes(*port, depth, share, &mut payloads).await? / MEMBERS as f64;
        }
    }
    sample.core = nats::core(ports[0], time, payloads).await?;
    Ok(sample)
}
