//! Several members in one process, for tests with real consensus.

mod program;

use std::{any::Any, collections::BTreeSet, fmt, sync::Arc, time::Duration};

use aether_consensus::Charter;
use aether_core::SecretKey;
use aether_mesh::{Closed, Node, Preset, SpawnError};
use futures::future::{join_all, try_join, try_join_all};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use self::program::{Make, Program, Running};
use crate::{
    genesis::Setup,
    ledger::Application,
    member::{Member, MemberError},
    testbed::Testbed,
    wallet::Wallet,
};

/// The ledger's name.
const NAME: &str = "cluster";
/// How long members get to agree. Only a fault reaches this, even on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A ledger whose [members](Member) all run in this process, for tests.
///
/// They run real consensus, with temporary folders and a network in memory. A cluster opens no
/// port, and never meets another.
///
/// | to test | use | which has |
/// |---|---|---|
/// | what a call does | [`Sandbox`](crate::Sandbox) | one copy, and a clock that you set |
/// | that replicas and versions get the same rows | [`Testbed`] | several copies, and that clock |
/// | your program around the ledger | `Cluster` | nodes, disks, mempools and real time |
///
/// Prefer the first two for the rules: they wait for nothing and always run the same way. Use a
/// cluster for wallets, gateways, subscriptions and votes, and for what they do during a fault.
///
/// ```
/// use aether_ledger::{Cluster, Setup, Testbed, tokens::{Call, Tokens}};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let setup = Setup::new().fund(Testbed::address(0), 100);
/// let mut cluster = Cluster::start(|| Tokens, 4, setup).await?;
/// let pay = Call::Pay { token: None, to: vec![(Testbed::address(1), 5)] };
/// cluster.cut([3]).await?;
/// cluster.wallet(0, 0).call(&pay).await?;
/// cluster.heal().await?;
/// cluster.agree().await?;
/// assert_eq!(cluster.member(3).account(Testbed::address(1)).await?.coins, 5);
/// cluster.shutdown().await;
/// # Ok(())
/// # }
/// ```
///
/// Members are numbered from 0. A method panics if it is given any other number.
pub struct Cluster<A> {
    seats: Vec<Seat>,
    /// The members that are cut off from the others.
    cut: BTreeSet<usize>,
    make: Make<A>,
    /// Declared last, so that it is removed after the members are dropped.
    folder: TempDir,
}

struct Seat {
    program: Arc<dyn Program>,
    running: Option<Box<dyn Running>>,
}

impl<A: Application> Cluster<A> {
    /// Founds a ledger with this many validators, and waits until they agree. `make` creates the
    /// application whenever a member starts.
    ///
    /// # Errors
    /// The setup or the number is invalid, [`Application::init`] fails, or storage fails.
    pub async fn start(
        make: impl Fn() -> A + Send + Sync + 'static,
        validators: u16,
        setup: Setup,
    ) -> Result<Self, MemberError> {
        let folder = aether_store::files::temporary_dir("aether-cluster-").map_err(|error| {
            SpawnError::Store { path: std::env::temp_dir(), source: error.into() }
        })?;
        let make = Make::new(make);
        let mut cluster = Self { seats: Vec::new(), cut: BTreeSet::new(), make, folder };
        let founder = cluster.make.builder(cluster.spawn(0).await?);
        let pending = founder.found(Charter::new(NAME, validators), setup).await?;
        let ticket = pending.ticket().to_string();
        let mut others = Vec::new();
        for number in 1..usize::from(validators) {
            others.push(cluster.make.builder(cluster.spawn(number).await?).join(&ticket));
        }
        let others = try_join_all(others);
        let (first, others) = try_join(pending.started(), others).await?;
        [first].into_iter().chain(others).for_each(|member| cluster.seat(member));
        cluster.connect().await?;
        cluster.agree().await?;
        Ok(cluster)
    }

    /// Adds a follower with the cluster's first application, and returns its number.
    ///
    /// # Errors
    /// Storage fails.
    ///
    /// # Panics
    /// If all members are stopped or cut off.
    pub async fn add(&mut self) -> Result<usize, MemberError> {
        let issuer = *self.uncut().first().expect("all members are stopped or cut off");
        let ticket = issuer.ticket().await?.to_string();
        let number = self.seats.len();
        let member = self.make.builder(self.spawn(number).await?).follow(&ticket).await?;
        self.seat(member);
        self.connect().await?;
        Ok(number)
    }

    /// Returns a member.
    ///
    /// # Panics
    /// If it is stopped, or [another application](Self::install) runs on it.
    pub fn member(&self, number: usize) -> &Member<A> {
        self.member_as(number)
    }

    /// Like [`member`](Self::member), for one on which `B` was [installed](Self::install).
    pub fn member_as<B: Application>(&self, number: usize) -> &Member<B> {
        let member = self.seats[number].running.as_deref();
        let member = member.and_then(|member| (member as &dyn Any).downcast_ref());
        member.unwrap_or_else(|| not_running::<B>(number))
    }

    /// Like [`member_as`](Self::member_as), to serve or to recover on that member.
    pub fn member_mut<B: Application>(&mut self, number: usize) -> &mut Member<B> {
        let member = self.seats[number].running.as_deref_mut();
        let member = member.and_then(|member| (member as &mut dyn Any).downcast_mut());
        member.unwrap_or_else(|| not_running::<B>(number))
    }

    /// Returns a wallet at a [member](Self::member), for a [test user](Testbed::key).
    pub fn wallet(&self, member: usize, user: u64) -> Wallet<A, SecretKey> {
        self.member(member).wallet(Testbed::key(user))
    }

    /// Cuts these members off from the others, in place of any earlier cut. They still reach each
    /// other, and stay cut off if they restart. On a side without a quorum, a call waits for the
    /// cut to heal, and fails after a minute.
    ///
    /// # Errors
    /// A member's node was shut down by hand.
    pub async fn cut(
        &mut self,
        members: impl IntoIterator<Item = usize>,
    ) -> Result<(), MemberError> {
        let cut: BTreeSet<_> = members.into_iter().collect();
        let count = self.seats.len();
        assert!(cut.iter().all(|number| *number < count), "can't cut {cut:?} of {count} members");
        self.cut = cut;
        self.connect().await
    }

    /// Ends the cut. The members then find each other again, which [`agree`](Self::agree) awaits.
    ///
    /// # Errors
    /// As for [`cut`](Self::cut).
    pub async fn heal(&mut self) -> Result<(), MemberError> {
        self.cut([]).await
    }

    /// Shuts a member down, unless it is stopped. It keeps its folder.
    pub async fn stop(&mut self, number: usize) {
        if let Some(member) = self.seats[number].running.take() {
            member.shutdown().await;
        }
    }

    /// Stops a member if it runs, and starts it again. Drop its wallets and other handles first,
    /// since they keep its folder locked.
    ///
    /// # Errors
    /// The folder is locked, or the ledger can't be opened.
    pub async fn restart(&mut self, number: usize) -> Result<(), MemberError> {
        self.stop(number).await;
        let node = self.spawn(number).await?;
        let program = self.seats[number].program.clone();
        self.seats[number].running = Some(program.reopen(node, NAME).await?);
        self.connect().await
    }

    /// [Restarts](Self::restart) a member with another application, such as version 2. From then
    /// on, [`member_as`](Self::member_as) returns it.
    ///
    /// # Errors
    /// As for [`restart`](Self::restart).
    pub async fn install<B: Application>(
        &mut self,
        number: usize,
        make: impl Fn() -> B + Send + Sync + 'static,
    ) -> Result<(), MemberError> {
        self.seats[number].program = Arc::new(Make::new(make));
        self.restart(number).await
    }

    /// Waits until all members that run and aren't cut off have the same last block and the same
    /// state, and returns its height. Calls that go on meanwhile delay that.
    ///
    /// **Consistency.** That state has every call that was acknowledged before.
    ///
    /// # Errors
    /// A member has halted, or they don't agree within two minutes, as without a quorum.
    pub async fn agree(&self) -> Result<u64, MemberError> {
        let agreeing = async {
            try_join_all(self.uncut().into_iter().map(Running::catch_up)).await?;
            loop {
                let statuses = try_join_all(self.uncut().into_iter().map(Running::status)).await?;
                let states =
                    statuses.iter().map(|status| (status.height, status.block, status.root));
                if let [(height, ..)] = Vec::from_iter(states.collect::<BTreeSet<_>>())[..] {
                    return Ok(height);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        match timeout(DEADLINE, agreeing).await {
            Ok(agreed) => agreed,
            Err(_) => Err(MemberError::NoAgreement { states: self.describe().await? }),
        }
    }

    /// Shuts all members down, and removes their folders.
    pub async fn shutdown(mut self) {
        let running = self.seats.iter_mut().filter_map(|seat| seat.running.take());
        join_all(running.map(Running::shutdown)).await;
    }

    fn seat(&mut self, member: Member<A>) {
        let program = Arc::new(self.make.clone());
        self.seats.push(Seat { program, running: Some(Box::new(member)) });
    }

    /// Starts a member's node, which blocks the other side of the cut.
    async fn spawn(&self, number: usize) -> Result<Node, MemberError> {
        let folder = self.folder.path();
        // The folder's name is unique, and so is the mesh.
        let mesh = folder.file_name().unwrap_or_default().to_string_lossy();
        let builder = Node::builder(Preset::Local).mesh(&mesh).listen(["/memory/0"]);
        let node = Box::pin(builder.data(folder.join(number.to_string())).spawn()).await?;
        for (other_number, other) in self.running() {
            if self.is_apart(number, other_number) {
                separate(&node, other.node()).await?;
            }
        }
        Ok(node)
    }

    /// Has the running members block the other side of the cut, and dial their own.
    async fn connect(&self) -> Result<(), MemberError> {
        let mut earlier: Vec<(usize, &Node)> = Vec::new();
        for (number, member) in self.running() {
            let node = member.node();
            for &(other_number, other) in &earlier {
                if self.is_apart(number, other_number) {
                    separate(node, other).await?;
                } else {
                    node.unblock(other.id()).await?;
                    other.unblock(node.id()).await?;
                    node.dial_all(other.addresses().await?).await?;
                }
            }
            earlier.push((number, node));
        }
        Ok(())
    }

    fn is_apart(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&one) != self.cut.contains(&other)
    }

    fn running(&self) -> Vec<(usize, &dyn Running)> {
        let seats = self.seats.iter().enumerate();
        seats.filter_map(|(number, seat)| Some((number, seat.running.as_deref()?))).collect()
    }

    fn uncut(&self) -> Vec<&dyn Running> {
        let uncut = self.running().into_iter().filter(|(number, _)| !self.cut.contains(number));
        uncut.map(|(_, member)| member).collect()
    }

    async fn describe(&self) -> Result<String, MemberError> {
        let mut states = Vec::new();
        for (number, member) in self.running() {
            let height = member.status().await?.height;
            let condition = member.health().await?.condition;
            states.push(format!("member {number} is at block {height} ({condition:?})"));
        }
        Ok(states.join(", "))
    }
}

async fn separate(one: &Node, other: &Node) -> Result<(), Closed> {
    // A cluster is too small to fill the list, so an error means that the node has stopped.
    one.block(other.id()).await.map_err(|_| Closed)?;
    other.block(one.id()).await.map_err(|_| Closed)
}

fn not_running<B>(number: usize) -> ! {
    panic!(
        "member {number} doesn't run {}: restart it, or name its application with `member_as`",
        std::any::type_name::<B>()
    )
}

impl<A> fmt::Debug for Cluster<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut cluster = f.debug_struct("Cluster");
        cluster.field("members", &self.seats.len()).field("cut", &self.cut).finish_non_exhaustive()
    }
}
