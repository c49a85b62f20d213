//! Jobs on several nodes in one process.

use std::{collections::BTreeSet, fs, path::PathBuf, time::Duration};

use aether_core::SecretKey;
use aether_jobs::{
    Columns, Config, Consent, Error, Fold, Function, Input, Job, JobState, JobStatus, Jobs, Map,
    NodeId, Program, Reduce,
    engine::{Emitter, Functions},
};
use aether_mesh::{Node, Preset};
use aether_queue::{Broker, BrokerSlot};
use aether_wait::{DEADLINE, until};
use futures::{StreamExt as _, stream};
use tempfile::TempDir;
use tokio::time::timeout;

fn key() -> SecretKey {
    SecretKey::from_bytes([7; 32])
}

/// Node 0 is the broker. Each node shares a folder with a file that has its number.
struct Cluster {
    nodes: Vec<Node>,
    jobs: Vec<Jobs>,
    folder: TempDir,
}

#[expect(clippy::unwrap_used, reason = "tests")]
impl Cluster {
    async fn start(size: usize, configure: impl Fn(usize, &mut Config)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Self { nodes: Vec::new(), jobs: Vec::new(), folder };
        let mut seeds = Vec::new();
        let mut visible = 0;
        for index in 0..size {
            let node = Node::builder(Preset::Local).seeds(&seeds).spawn().await.unwrap();
            seeds.extend(node.addresses().await.unwrap());
            let slot = BrokerSlot::default();
            if index == 0 {
                slot.set(Some(Broker::create(&node, "b", 1, Default::default()).await.unwrap()));
            }
            let shared = cluster.write(&format!("{index}/own.log"), &format!("all node{index}\n"));
            let mut config = Config::default();
            config.slots = 2;
            config.allowed.commands.insert(key().public().into());
            config.shares.insert("logs".into(), shared.parent().unwrap().into());
            config.engine.scratch = cluster.folder.path().join("scratch");
            configure(index, &mut config);
            visible += usize::from(!config.shares.is_empty() || !config.allowed.is_empty());
            cluster.jobs.push(Jobs::start(&node, slot, config).await.unwrap());
            cluster.nodes.push(node);
        }
        for jobs in &cluster.jobs {
            let count =
                async || Some(jobs.nodes().await.ok()?.values().filter(|n| n.is_up).count());
            until("the workers", async || count().await == Some(visible)).await;
        }
        cluster
    }

    fn id(&self, index: usize) -> NodeId {
        self.nodes[index].id().into()
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    /// Submits a job at node 1, which isn't a member.
    async fn submit(&self, job: &Job, input: &[PathBuf]) -> Result<JobStatus, Error> {
        self.jobs[1].submit_files(job.clone(), input, &[], &key()).await
    }

    async fn run(&self, job: &Job, input: &[PathBuf]) -> JobStatus {
        let id = self.submit(job, input).await.unwrap().id;
        timeout(DEADLINE, self.jobs[0].finished(id)).await.unwrap().unwrap()
    }

    async fn text(&self, status: &JobStatus) -> String {
        let mut text = Vec::new();
        self.jobs[1].output(status.id).await.unwrap().write_to(&mut text).unwrap();
        String::from_utf8(text).unwrap()
    }

    async fn until_clean(&self) {
        let is_clean = |node: &Node| node.blobs().list().len() + node.blobs().pins().len() == 0;
        until("empty disks", async || self.nodes.iter().all(is_clean)).await;
        assert_eq!(fs::read_dir(self.folder.path().join("scratch")).unwrap().count(), 0);
    }
}

fn count(map: Map) -> Job {
    Job::new(Program::new(map, Some(Reduce::Fold(vec![Fold::Count]))), Input::Shared("logs".into()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_runs_nothing_submits_local_files_and_nothing_stays() {
    let cluster = Cluster::start(3, |index, config| {
        if index == 1 {
            config.allowed.commands.clear();
            config.shares.clear();
        }
    })
    .await;
    // Each map's output is large enough to be fetched by partition.
    let words: String = (0..4000).map(|word| format!("{word:0100}\n")).collect();
    let mut job = count(Map::Words);
    job.program.split_size = 300_000;
    let status = cluster.run(&job, &[cluster.write("words", &words.repeat(2))]).await;
    assert!(cluster.text(&status).await == words.replace('\n', "\t2\n"));
    assert_eq!(status.result.as_ref().unwrap().holders, [cluster.id(0), cluster.id(2)].into());

    let has_only_result = |node: &Node| node.blobs().list().len() == 5;
    until("only results", async || cluster.nodes.iter().all(has_only_result)).await;
    cluster.jobs[0].delete(status.id, None).await.unwrap();
    cluster.until_clean().await;
    assert!(matches!(cluster.jobs[1].output(status.id).await, Err(Error::NotFound(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sharer_that_has_left_is_named_until_it_is_forgotten() {
    let cluster = Cluster::start(3, |_, _| {}).await;
    let mut job = count(Map::Words);
    let status = cluster.run(&job, &[]).await;
    assert_eq!(cluster.text(&status).await, "all\t3\nnode0\t1\nnode1\t1\nnode2\t1\n");

    cluster.jobs[2].shutdown().await;
    cluster.nodes[2].shutdown().await;
    job.wait = Duration::from_secs(3);
    let failure = cluster.run(&job, &[]).await.failure.unwrap();
    assert!(failure.details.message.contains(&cluster.id(2).to_string()), "{failure:?}");

    cluster.jobs[0].forget(cluster.id(2)).await.unwrap();
    let status = cluster.run(&count(Map::Words), &[]).await;
    assert_eq!(cluster.text(&status).await, "all\t2\nnode0\t1\nnode1\t1\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_results_lost_copy_is_replaced() {
    let cluster = Cluster::start(4, |index, config| {
        config.shares.clear();
        if index == 0 {
            config.allowed.commands.clear();
        }
    })
    .await;
    // The broker's node is no worker, and so takes only its own jobs.
    let input = [cluster.write("words", "a a\n")];
    let submitted = cluster.jobs[0].submit_files(count(Map::Words), &input, &[], &key()).await;
    let finished = cluster.jobs[0].finished(submitted.unwrap().id);
    let status = timeout(DEADLINE, finished).await.unwrap().unwrap();
    let result = status.result.as_ref().unwrap();
    let has_it = |index: &usize| result.holders.contains(&cluster.id(*index));
    let (holders, others): (Vec<_>, Vec<_>) = (1..4).partition(has_it);
    cluster.jobs[holders[0]].shutdown().await;
    cluster.nodes[holders[0]].shutdown().await;
    let blobs = cluster.nodes[others[0]].blobs();
    let is_copied = async || blobs.pins().iter().any(|pin| pin.id == result.collection.id());
    until("a new copy", is_copied).await;

    // A node that leaves doesn't count, and takes no copy.
    let first = &cluster.jobs[holders[1]];
    let last = &cluster.jobs[others[0]];
    first.retire();
    until("the hand-over", async || first.only_copies(DEADLINE).await.unwrap().is_empty()).await;
    assert_eq!(last.only_copies(DEADLINE).await.unwrap(), [status.id]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_that_its_holders_have_lost_is_called_lost() {
    let cluster = Cluster::start(2, |_, _| {}).await;
    let status = cluster.run(&count(Map::Words), &[]).await;
    let id = status.result.unwrap().collection.id();
    for blobs in cluster.nodes.iter().map(Node::blobs) {
        blobs.unpin(id, &format!("aether-job-{}", status.id)).await.unwrap();
        until("the removal", async || blobs.remove(id).await.is_ok()).await;
    }
    let error = cluster.jobs[1].output(status.id).await.unwrap_err();
    assert!(matches!(&error, Error::NotFound(why) if why.contains("is lost")), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn only_its_owner_cancels_a_job_and_a_copy_of_it_does_not_run_again() {
    let cluster = Cluster::start(2, |_, _| {}).await;
    let jobs = &cluster.jobs[1];
    let started = cluster.folder.path().join("started");
    let job = count(Map::Command(format!("touch '{}'; sleep 600", started.display())));
    let draft = jobs.prepare(&job, key().public().into()).await.unwrap();
    let signed = job.sign(&draft, &key());
    jobs.submit(&signed).await.unwrap();
    until("the command", async || started.exists()).await;

    for consent in [None, Some(Consent::new(draft.id, &SecretKey::from_bytes([8; 32])))] {
        assert!(matches!(jobs.cancel(draft.id, consent).await, Err(Error::Forbidden(_))));
    }
    let consent = || Some(Consent::new(draft.id, &key()));
    assert!(matches!(jobs.delete(draft.id, consent()).await, Err(Error::Conflict(_))));
    assert_eq!(jobs.status(draft.id).await.unwrap().state, JobState::Running);
    jobs.cancel(draft.id, consent()).await.unwrap();
    jobs.delete(draft.id, consent()).await.unwrap();
    assert_eq!(jobs.submit(&signed).await.unwrap().state, JobState::Cancelled);
    assert_eq!(jobs.list().await.unwrap().len(), 1);
    cluster.until_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_upload_is_removed_but_not_the_users_own_blob() {
    let cluster = Cluster::start(1, |_, _| {}).await;
    let jobs = &cluster.jobs[0];
    let blobs = cluster.nodes[0].blobs();
    let own = blobs.add_bytes("own").await.unwrap().id();
    let id = jobs.prepare(&count(Map::Words), key().public().into()).await.unwrap().id;
    for content in ["own", "new"] {
        jobs.stage(id, content.as_bytes()).await.unwrap();
    }
    assert!(matches!(jobs.cancel(id, None).await, Err(Error::NotFound(_))));
    until("the removal", async || blobs.pins().len() == 1 && blobs.list().len() < 2).await;
    assert_eq!(blobs.list()[0].id, own);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_broker_is_named_and_jobs_are_refused() {
    let cluster = Cluster::start(2, |_, _| {}).await;
    cluster.jobs[1].check_one_broker().await.unwrap();
    let seeds = cluster.nodes[0].addresses().await.unwrap();
    let node = Node::builder(Preset::Local).seeds(&seeds).spawn().await.unwrap();
    let broker = Broker::create(&node, "other", 1, Default::default()).await.unwrap();
    let _jobs = Jobs::start(&node, broker.into(), Config::default()).await.unwrap();

    let jobs = &cluster.jobs[0];
    until("the second broker", async || jobs.check_one_broker().await.is_err()).await;
    let refusal = jobs.prepare(&count(Map::Words), key().public().into()).await.unwrap_err();
    assert!(refusal.to_string().contains(&node.id().to_string()), "{refusal}");
}

/// `AETHER_JOBS` sets the number of jobs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: runs cat")]
async fn two_of_seven_workers_with_the_same_wrong_answers_are_outvoted_and_named() {
    let total: usize = std::env::var("AETHER_JOBS").map_or(4, |jobs| jobs.parse().unwrap());
    let function = Function::new("answer", 1);
    let cluster = Cluster::start(7, |index, config| {
        let answer = if index < 5 { "right" } else { "wrong" };
        let map = move |_: &str, line: &[u8], out: &mut Emitter<'_>| Ok(out.emit(line, answer)?);
        config.engine.functions = Functions::default().map(function.clone(), map);
    })
    .await;
    let mut job = Job::new(Program::new(Map::Function(function), None), Input::Staged(Vec::new()));
    job.agree = 3;
    let refusal = cluster.submit(&job, &[]).await.unwrap_err();
    assert!(refusal.to_string().contains("open mesh"), "{refusal}");

    job.nodes = (0..7).map(|index| cluster.id(index)).collect();
    let liars = BTreeSet::from([cluster.id(5), cluster.id(6)]);
    let run = async |number: usize| {
        let input = cluster.write(&format!("input-{number}"), &format!("{number}\n"));
        let status = cluster.run(&job, &[input]).await;
        assert_eq!(cluster.text(&status).await, format!("{number}\tright\n"));
        assert!(status.outvoted.keys().all(|node| liars.contains(node)), "{status:?}");
        status.outvoted.len()
    };
    let named: Vec<usize> = stream::iter(0..total).map(run).buffered(4).collect().await;
    let naming = |count| named.iter().filter(|named| **named == count).count();
    println!("{total} jobs right: {} named one worker, {} both", naming(1), naming(2));

    job.nodes = [0, 5, 6].map(|index| cluster.id(index)).into();
    for reduce in [None, Some(Reduce::Command("cat".into()))] {
        job.program.reduce = reduce;
        let failure = cluster.run(&job, &[cluster.write("input", "x\n")]).await.failure.unwrap();
        for line in [r#""x\tright""#, r#""x\twrong""#] {
            assert!(failure.details.message.contains(line), "{failure:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_can_contradict_what_another_assumed() {
    let cluster = Cluster::start(2, |index, config| config.name = Some(format!("n{index}"))).await;
    cluster.write("0/sales.csv", "k,v\na,1.200\n");
    cluster.write("1/sales.csv", "k,v\na,\"0,5\"\n");
    let jobs = &cluster.jobs[0];
    let run = async |decimal| {
        let mut columns = Columns::new(Vec::new(), vec!["v".into()]);
        columns.decimal = decimal;
        let mut program = Program::new(Map::Columns(columns), Some(Reduce::Fold(vec![Fold::Sum])));
        program.query.is_by_node = true;
        let job = Job::new(program, Input::Shared("logs/*.csv".into()));
        let id = jobs.submit_files(job, &[], &[], &key()).await.unwrap().id;
        timeout(DEADLINE, jobs.finished(id)).await.unwrap().unwrap()
    };
    let message = run(None).await.failure.unwrap().details.message;
    assert!(message.starts_with("logs/sales.csv on n0, line 2: 1.200"), "{message}");
    assert!(message.contains("logs/sales.csv on n1 has a decimal comma"), "{message}");
    let mut sums = Vec::new();
    jobs.output(run(Some(',')).await.id).await.unwrap().write_to(&mut sums).unwrap();
    assert_eq!(sums, b"n0\t1200\nn1\t0.5\n");
}
