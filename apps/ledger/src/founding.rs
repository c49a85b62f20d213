//! Founding, joining and reopening a ledger.

use std::{fmt, time::SystemTime};

use aether_consensus::{
    Charter, FoundedGroup, FoundingError, Genesis, Group, Memberships, Options, Ticket,
};
use aether_mesh::Node;

use crate::{
    genesis::{GenesisConfig, GenesisConfigError, Setup, Start},
    ledger::{Application, Ledger, blocks::rows_of},
};

type Build<A> = Box<dyn FnOnce(&Genesis) -> Result<Ledger<A>, GenesisConfigError> + Send>;

fn build<A: Application>(application: A) -> Build<A> {
    Box::new(move |genesis| Ledger::new(application, genesis))
}

/// A ledger that this node has [founded](Ledger::found), which may still wait for validators.
#[doc(hidden)]
#[must_use = "call `started` to open the ledger"]
pub struct PendingLedger<A>(FoundedGroup<Build<A>>);

impl<A: Application> PendingLedger<A> {
    /// Returns the ticket with which other nodes [join](Ledger::join). Unless the charter
    /// [restricts](Charter::allowed) it, any holder can take a free validator slot.
    pub const fn ticket(&self) -> &Ticket {
        self.0.ticket()
    }

    /// Waits, without a timeout, until all validators have joined, and opens the ledger.
    ///
    /// # Errors
    /// The founding was aborted, or the ledger can't be opened.
    pub async fn started(self) -> Result<Group<Ledger<A>>, FoundingError> {
        self.0.started().await
    }
}

impl<A> fmt::Debug for PendingLedger<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingLedger").finish_non_exhaustive()
    }
}

impl<A: Application> Ledger<A> {
    /// Founds a ledger with this node as a validator. The setup becomes the charter's application
    /// data.
    ///
    /// The same call after a restart reopens the ledger, also in a later version of the program:
    /// the first rules and the initial rows stay those of the founding.
    ///
    /// # Errors
    /// The charter or the setup is invalid or differs from the stored one, [`Application::init`]
    /// fails, or storage fails.
    #[doc(hidden)]
    pub async fn found(
        node: &Node,
        mut charter: Charter,
        setup: Setup,
        application: A,
        options: Options,
    ) -> Result<PendingLedger<A>, FoundingError> {
        charter.application = match stored_setup(node, &charter.name, &setup.config).await? {
            Some(stored) => stored,
            None => try_setup(setup, &application).map_err(FoundingError::Machine)?,
        };
        Group::found_with(node, charter, build(application), options).await.map(PendingLedger)
    }

    /// Joins the ledger of a ticket, as a validator if its founding has a free slot and otherwise
    /// as a follower. The same call after a restart reopens it.
    ///
    /// # Errors
    /// As for [`Group::join`], or the group is not a ledger.
    #[doc(hidden)]
    pub async fn join(
        node: &Node,
        ticket: &Ticket,
        application: A,
        options: Options,
    ) -> Result<Group<Self>, FoundingError> {
        Group::join_with(node, ticket, build(application), options).await
    }

    /// Like [`join`](Self::join), but does not apply for a validator slot.
    ///
    /// # Errors
    /// As for [`join`](Self::join).
    #[doc(hidden)]
    pub async fn follow(
        node: &Node,
        ticket: &Ticket,
        application: A,
        options: Options,
    ) -> Result<Group<Self>, FoundingError> {
        Group::follow_with(node, ticket, build(application), options).await
    }

    /// Opens a ledger that this node founded or joined earlier, by name or id.
    ///
    /// # Errors
    /// As for [`Group::reopen`], or the group is not a ledger.
    #[doc(hidden)]
    pub async fn reopen(
        node: &Node,
        name: &str,
        application: A,
        options: Options,
    ) -> Result<Group<Self>, FoundingError> {
        Group::reopen_with(node, name, build(application), options).await
    }
}

/// Returns the application data of a ledger that this node has founded with this configuration.
async fn stored_setup(
    node: &Node,
    name: &str,
    config: &GenesisConfig,
) -> Result<Option<Vec<u8>>, FoundingError> {
    let records = Memberships::open(node).await?.list();
    let named = records.iter().filter(|record| record.name() == name && !record.is_aborted());
    let own = named.filter_map(|record| record.founding.as_ref()).filter(|own| own.is_founder());
    let mut stored = own.map(|founding| &founding.draft().application);
    Ok(stored.find(|bytes| GenesisConfig::decode(bytes).as_ref() == Ok(config)).cloned())
}

/// Encodes a setup, if a ledger can begin with it.
#[expect(clippy::disallowed_methods, reason = "the genesis will have about this time")]
fn try_setup<A: Application>(
    setup: Setup,
    application: &A,
) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
    let bytes = setup.or_newest(A::RULES).encode();
    let (config, start) = Start::decode(&bytes)?;
    let mut rows = rows_of(&config, &start);
    let rules = Ledger::<A>::in_force(&rows, 0).rules;
    if rules > A::RULES {
        return Err(format!("the setup names version {rules}, above `Application::RULES`").into());
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs() * 1000;
    match Ledger::init(application, &config, &start, &mut rows, now) {
        Some(failure) => Err(failure.into()),
        None => Ok(bytes),
    }
}
