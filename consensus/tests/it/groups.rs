//! Groups on real nodes, over loopback.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_consensus::{
    Context, Genesis, Group, Options, Prepare, State, StateMachine, SubmitError, Validator,
    Validators, View,
};
use aether_core::SecretKey;
use aether_light::{LightClient, Proof};
use aether_mesh::{Config, Node, Preset};
pub(crate) use aether_wait::soon;

/// A generous timeout, since a shared machine may be slow.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A state machine that sums numbers and refuses zero.
pub(crate) struct Counter;

impl StateMachine for Counter {
    type Command = u64;
    type Reply = u64;

    fn check(&self, command: &u64, _: &View<'_>) -> Result<(), String> {
        if *command == 0 { Err("nothing to add".to_owned()) } else { Ok(()) }
    }

    fn apply(&self, context: &Context<'_>, add: u64, state: &mut State<'_>) -> u64 {
        let total = state.read::<u64>(b"total").unwrap_or(0) + add;
        state.write(b"total", &total);
        state.put(&[&b"at/"[..], &context.height.to_be_bytes()].concat(), vec![1]);
        total
    }
}

pub(crate) fn total(_: &Counter, view: &View<'_>) -> u64 {
    view.read(b"total").unwrap_or(0)
}

/// Nodes of one mesh, with a folder and a key each.
pub(crate) struct Mesh {
    name: &'static str,
    folder: tempfile::TempDir,
    nodes: Vec<Option<Node>>,
}

impl Mesh {
    pub(crate) async fn new(name: &'static str, nodes: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut mesh = Self { name, folder, nodes: (0..nodes).map(|_| None).collect() };
        for index in 0..nodes {
            mesh.start(index).await;
        }
        mesh
    }

    pub(crate) fn data(&self, index: usize) -> PathBuf {
        self.folder.path().join(index.to_string())
    }

    /// Starts a node.
    pub(crate) async fn start(&mut self, index: usize) {
        self.start_with(index, |_| ()).await;
    }

    pub(crate) async fn start_with(&mut self, index: usize, change: impl FnOnce(&mut Config)) {
        let mut seeds = Vec::new();
        for node in self.nodes.iter().flatten() {
            seeds.extend(node.addresses().await.unwrap());
        }
        let builder = Node::builder(Preset::Local).mesh(self.name).data(self.data(index));
        self.nodes[index] = Some(builder.seeds(seeds).configure(change).spawn().await.unwrap());
    }

    pub(crate) async fn stop(&mut self, index: usize) {
        self.nodes[index].take().unwrap().shutdown().await;
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        self.nodes[index].as_ref().unwrap()
    }

    /// Returns a genesis with the first nodes as validators.
    pub(crate) fn genesis(&self, validators: usize) -> Genesis {
        let key = |index| self.node(index).secret_key().public();
        let set = (0..validators).map(|index| Validator { key: key(index), stake: 1 });
        Genesis {
            mesh: self.node(0).mesh(),
            name: "counter".to_owned(),
            time: 0,
            validators: Validators::new(set).unwrap(),
            application: Vec::new(),
        }
    }

    /// Returns the numbers of the vote log's segments on a node.
    pub(crate) fn segments(&self, index: usize, genesis: &Genesis) -> Vec<u64> {
        let log = format!("group-{:.32}", genesis.id().unwrap().to_string());
        self.node(index).store().segments(&log).unwrap().list().unwrap()
    }

    pub(crate) async fn open(&self, index: usize, genesis: &Genesis) -> Group<Counter> {
        Group::open(self.node(index), genesis, Counter, Options::default()).await.unwrap()
    }
}

#[tokio::test]
async fn one_validator_alone_counts_and_remembers() {
    let mut mesh = Mesh::new("alone", 1).await;
    let genesis = mesh.genesis(1);
    let group = mesh.open(0, &genesis).await;
    for (add, expected) in [(5, 5), (7, 12)] {
        let applied = soon("a command", group.submit(&add)).await.unwrap();
        assert_eq!(applied.reply, expected);
    }
    let refused = group.submit(&0).await;
    assert!(matches!(refused, Err(SubmitError::Refused { .. })), "{refused:?}");
    assert_eq!(soon("a question", group.query(total)).await.unwrap(), 12);
    // A light client with only the genesis can verify that a command is final.
    let applied = soon("a command", group.submit(&1)).await.unwrap();
    let prove = async || group.prove(applied.height, applied.index).await.unwrap();
    let proof = loop {
        match prove().await {
            Some(proof) => break proof.encode(),
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    let client = LightClient::new(&genesis, Duration::MAX).unwrap();
    let proof = Proof::decode(&proof).unwrap();
    let header = client.check(0, &proof).unwrap();
    assert_eq!((header.height, header.hash(&group.id())), (applied.height, applied.block));
    assert_eq!(group.prove(applied.height, 99).await.unwrap(), None);
    assert_eq!(group.prove(9_999, 0).await.unwrap(), None);
    let before = group.status().await.unwrap();
    let shows = |what: &str| mesh.node(0).metrics().encode().contains(what);
    soon("metrics", async {
        while !shows(&format!("aether_group_height{{group=\"{:.32}\"}}", group.id().to_string())) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    assert!(shows("aether_group_finality_seconds_count"));
    group.shutdown().await;
    assert!(!shows("aether_group_height{"), "the group was left");
    mesh.stop(0).await;
    mesh.start(0).await;
    let group = mesh.open(0, &genesis).await;
    assert_eq!(group.query_local(total).await.unwrap(), 13);
    assert!(group.status().await.unwrap().height >= before.height);
    let applied = soon("a command after a restart", group.submit(&1)).await.unwrap();
    assert_eq!(applied.reply, 14);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_of_the_node_ends_its_groups_and_frees_its_folder() {
    let mut mesh = Mesh::new("ended", 1).await;
    let group = mesh.open(0, &mesh.genesis(1)).await;
    soon("a command", group.submit(&1)).await.unwrap();
    let ending = mesh.node(0).store().ending();
    mesh.stop(0).await;
    assert!(ending.wait(Duration::ZERO), "a handle of the group keeps nothing of it");
    let late = soon("an answer", group.submit(&1)).await;
    assert!(matches!(late, Err(SubmitError::Closed)), "{late:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn four_validators_and_a_follower_agree_and_one_may_die() {
    let mut mesh = Mesh::new("five", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..5 {
        groups.push(mesh.open(index, &genesis).await);
    }
    for (index, group) in groups.iter().enumerate() {
        let applied = soon("a command", group.submit(&10)).await.unwrap();
        assert_eq!(applied.reply, 10 * (u64::try_from(index).unwrap() + 1));
    }
    for group in &groups {
        assert_eq!(soon("a question", group.query(total)).await.unwrap(), 50);
    }
    // One node stops, the others continue, and it catches up later.
    groups.remove(3).shutdown().await;
    mesh.stop(3).await;
    for _ in 0..20 {
        soon("a command while one is away", groups[0].submit(&1)).await.unwrap();
    }
    mesh.start(3).await;
    groups.insert(3, mesh.open(3, &genesis).await);
    let applied = soon("a command of one that was away", groups[3].submit(&1)).await.unwrap();
    assert_eq!(applied.reply, 71);
    assert_eq!(soon("a question to it", groups[3].query(total)).await.unwrap(), 71);
    let mut roots = Vec::new();
    for group in &groups {
        soon("a question", group.query(total)).await.unwrap();
        let mut blocks = group.subscribe(0);
        let height = groups[0].status().await.unwrap().height.min(10);
        let mut names = Vec::new();
        for expected in 1..=height {
            let block = soon("a block", blocks.next()).await.unwrap();
            assert_eq!(block.header().height, expected);
            names.push(*block.hash());
        }
        roots.push(names);
    }
    assert!(roots.windows(2).all(|pair| pair[0] == pair[1]), "{roots:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_become_final_in_the_order_in_which_they_are_handed_over() {
    let mesh = Mesh::new("order", 4).await;
    let genesis = mesh.genesis(4);
    let mut members = Vec::new();
    for index in 0..4 {
        members.push(mesh.open(index, &genesis).await);
    }
    soon("a first command", members[0].submit(&1)).await.unwrap();
    let each: u64 = aether_checks::size(500, 5_000);
    let count = async |member: &Group<Counter>| {
        let mut sent = Vec::new();
        for _ in 0..each {
            sent.push(member.send(&1).await.unwrap());
        }
        let mut last = 0;
        for one in sent {
            let total = one.wait().await.unwrap().reply;
            assert!(total > last, "{total} came after {last}");
            last = total;
        }
        last
    };
    let both = async { tokio::join!(count(&members[1]), count(&members[2])) };
    let (one, other) = soon("all commands", both).await;
    assert_eq!(one.max(other), 2 * each + 1);
}

/// The newest block is in the future when all clocks are set back, whether by hours or by decades.
#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_newest_block_is_ahead_of_all_clocks_goes_on() {
    let mesh = Mesh::new("ahead", 4).await;
    let year_2100 = 4_102_444_800_000;
    let genesis = Genesis { time: year_2100, ..mesh.genesis(4) };
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(mesh.open(index, &genesis).await);
    }
    for (index, group) in (1..).zip(&groups) {
        let applied = soon("a command", group.submit(&1)).await.unwrap();
        assert_eq!(applied.reply, index);
    }
    assert_eq!(soon("a question", groups[0].query(total)).await.unwrap(), 4);
}

#[tokio::test]
async fn without_a_quorum_nothing_is_agreed_and_that_is_said() {
    let mesh = Mesh::new("minority", 1).await;
    let absent = (1..4).map(|seed| SecretKey::from_bytes([seed; 32]).public());
    let own = mesh.node(0).secret_key().public();
    let set = absent.chain([own]).map(|key| Validator { key, stake: 1 });
    let genesis = Genesis { validators: Validators::new(set).unwrap(), ..mesh.genesis(1) };
    let expiry = Duration::from_millis(100);
    let options = Options { expiry, ..Options::default() };
    let group = Group::open(mesh.node(0), &genesis, Counter, options).await.unwrap();
    let again = Group::open(mesh.node(0), &genesis, Counter, options).await;
    assert!(again.is_err(), "a program takes part in a group once");
    assert!(!group.status().await.unwrap().is_voting);
    assert_eq!(group.query_local(total).await.unwrap(), 0);
    let lost = soon("an answer", group.submit(&1)).await;
    assert!(matches!(lost, Err(SubmitError::Expired)), "{lost:?}");
    let lost = soon("an answer", group.query(total)).await;
    assert!(matches!(lost, Err(SubmitError::Expired)), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_different_genesis_is_reported_on_both_sides() {
    let mesh = Mesh::new("geneses", 2).await;
    let options = Options { expiry: Duration::from_millis(100), ..Options::default() };
    for (index, time) in [(0, 0), (1, 1)] {
        let genesis = Genesis { time, ..mesh.genesis(2) };
        let group = Group::open(mesh.node(index), &genesis, Counter, options).await.unwrap();
        let refusing = soon("the diagnosis", async {
            loop {
                match group.submit(&1).await {
                    Err(SubmitError::UnknownGroup { peers }) => break peers,
                    other => assert!(matches!(other, Err(SubmitError::Expired)), "{other:?}"),
                }
            }
        });
        assert_eq!(refusing.await, [mesh.node(1 - index).id()]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_receives_typed_commands_with_their_replies() {
    let mesh = Mesh::new("typed", 2).await;
    let genesis = mesh.genesis(1);
    let (validator, follower) = (mesh.open(0, &genesis).await, mesh.open(1, &genesis).await);
    let before = soon("a command", follower.submit(&1)).await.unwrap();
    let mut commands = follower.commands().await.unwrap();
    assert!(commands.after() >= before.height);
    for (group, add) in [(&validator, 2), (&follower, 3)] {
        soon("a query, which is no command", group.query(total)).await.unwrap();
        let applied = soon("a command", group.submit(&add)).await.unwrap();
        assert_eq!(soon("its event", commands.next()).await, Some(Ok((add, applied))));
    }
    follower.shutdown().await;
    assert_eq!(soon("the end", commands.next()).await, None);
}

struct Panicking;

impl StateMachine for Panicking {
    type Command = u64;
    type Reply = ();

    fn apply(&self, _: &Context<'_>, command: u64, _: &mut State<'_>) {
        panic!("unlucky {command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_of_the_state_machine_is_reported() {
    let mesh = Mesh::new("panic", 1).await;
    let group = Group::open(mesh.node(0), &mesh.genesis(1), Panicking, Options::default()).await;
    let group = group.unwrap();
    let query = group.query_local(|_, _| panic!("a mere query")).await;
    assert!(matches!(query, Err(SubmitError::Read { reason }) if reason.contains("a mere query")));
    let first = soon("an answer", group.submit(&13)).await.unwrap_err();
    for error in [first, soon("an answer", group.status()).await.unwrap_err()] {
        let SubmitError::Panicked { message } = error else { panic!("{error:?}") };
        assert_eq!(message, "unlucky 13");
    }
}

/// A counter that, on some nodes, refuses commands from peers.
struct Picky(bool);

impl StateMachine for Picky {
    type Command = u64;
    type Reply = u64;

    fn check(&self, _: &u64, _: &View<'_>) -> Result<(), String> {
        if self.0 { Err("not from here".to_owned()) } else { Ok(()) }
    }

    fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) -> u64 {
        let total = state.read::<u64>(b"total").unwrap_or(0) + add;
        state.write(b"total", &total);
        total
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_lacks_a_proposals_commands_asks_for_them() {
    let mesh = Mesh::new("picky", 3).await;
    let absent = SecretKey::from_bytes([9; 32]).public();
    let mut set: Vec<Validator> = mesh.genesis(3).validators.iter().copied().collect();
    set.push(Validator { key: absent, stake: 1 });
    let genesis = Genesis { validators: Validators::new(set).unwrap(), ..mesh.genesis(3) };
    // All three validators are needed, and the last one drops the commands that it receives.
    let open = async |index: usize| {
        let picky = Picky(index == 2);
        Group::open(mesh.node(index), &genesis, picky, Options::default()).await.unwrap()
    };
    let (one, _other, _picky) = (open(0).await, open(1).await, open(2).await);
    for expected in 1..=10 {
        let applied = soon("a command", one.submit(&1)).await.unwrap();
        assert_eq!(applied.reply, expected);
    }
}

/// A state machine that records the commands passed to its prepare hook.
struct Recorder(Arc<Mutex<Vec<u64>>>);

impl StateMachine for Recorder {
    type Command = u64;
    type Reply = bool;

    fn prepare(&self) -> Option<Prepare<u64>> {
        let seen = Arc::clone(&self.0);
        Some(Arc::new(move |commands| seen.lock().unwrap().extend(commands)))
    }

    fn apply(&self, _: &Context<'_>, command: u64, _: &mut State<'_>) -> bool {
        self.0.lock().unwrap().contains(&command)
    }
}

#[tokio::test]
async fn commands_of_others_are_prepared_for() {
    let mesh = Mesh::new("curious", 2).await;
    let genesis = mesh.genesis(2);
    let seen = [(), ()].map(|()| Arc::new(Mutex::new(Vec::new())));
    let mut groups = Vec::new();
    for (index, seen) in seen.iter().enumerate() {
        let machine = Recorder(Arc::clone(seen));
        let group = Group::open(mesh.node(index), &genesis, machine, Options::default());
        groups.push(group.await.unwrap());
    }
    let applied = soon("a command", groups[0].submit(&7)).await.unwrap();
    assert!(!applied.reply, "it is this member's own");
    soon("the other is shown it", async {
        while !seen[1].lock().unwrap().contains(&7) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_loop_that_only_sends_lets_other_tasks_run() {
    let mesh = Mesh::new("yields", 1).await;
    let group = mesh.open(0, &mesh.genesis(1)).await;
    let sending = async {
        for _ in 0..1000 {
            group.send(&1).await.unwrap();
        }
    };
    assert!(futures::FutureExt::now_or_never(sending).is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_that_never_pause_keep_no_command_from_being_final() {
    let mesh = Mesh::new("readers", 1).await;
    let group = mesh.open(0, &mesh.genesis(1)).await;
    let mut readers = tokio::task::JoinSet::new();
    for group in vec![group.clone(); 64] {
        let slowly = |_: &Counter, _: &View<'_>| std::thread::sleep(Duration::from_millis(2));
        readers.spawn(async move { while group.query_local(slowly).await.is_ok() {} });
    }
    for total in 1..=3 {
        assert_eq!(soon("a command", group.submit(&1)).await.unwrap().reply, total);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_is_applied_in_order_and_a_subscriber_that_reads_late_misses_nothing() {
    const BURST: u64 = 20_000;
    let mesh = Mesh::new("burst", 4).await;
    let genesis = mesh.genesis(4);
    let groups = futures::future::join_all((0..4).map(|index| mesh.open(index, &genesis))).await;
    soon("a command", groups[0].submit(&1)).await.unwrap();
    let mut commands = groups[0].commands().await.unwrap();
    let mut sent = Vec::new();
    for _ in 0..BURST {
        sent.push(groups[0].send(&1).await.unwrap());
    }
    for (total, sent) in (2..).zip(sent) {
        assert_eq!(soon("a command", sent.wait()).await.unwrap().reply, total);
    }
    for total in 2..BURST + 2 {
        assert_eq!(soon("an event", commands.next()).await.unwrap().unwrap().1.reply, total);
    }
}
