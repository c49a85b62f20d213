//! The logic that a user gives to a ledger.

use aether_ledger_client::Address;
use serde::{Serialize, de::DeserializeOwned};

use crate::{events::Event, host::Host, records::CallEffects};

/// The user-defined logic of a ledger, beyond moving coins.
///
/// ```
/// use aether_ledger::{Application, Host, Sandbox};
///
/// /// Whoever pays ten coins may write on the wall.
/// struct Wall;
///
/// #[derive(Debug, thiserror::Error)]
/// #[error("writing costs ten coins")]
/// struct TooPoor(#[from] aether_ledger::Overdraft);
///
/// impl Application for Wall {
///     type Call = String;
///     type Error = TooPoor;
///
///     fn execute(&self, text: String, host: &mut Host<'_>) -> Result<(), TooPoor> {
///         let (sender, wall) = (*host.sender(), aether_ledger::Address::of_application("wall"));
///         host.pay(&sender, &wall, 10)?;
///         host.write(b"wall", &text);
///         Ok(())
///     }
/// }
///
/// let mut chain = Sandbox::new(Wall, [15]);
/// let alice = chain.key(0);
/// assert!(chain.call(&alice, &"hello".to_owned()).is_ok());
/// assert!(chain.call(&alice, &"again".to_owned()).is_err());
/// assert_eq!(chain.read::<String>(b"wall").as_deref(), Some("hello"));
/// ```
///
/// # Hooks
///
/// [`init`](Self::init), [`migrate`](Self::migrate), [`begin_block`](Self::begin_block) and
/// [`end_block`](Self::end_block) run without a transaction: their host's sender and id are all
/// zeros. Nobody pays for them, so bound their work. They also run when old blocks are executed
/// again, so a hook that a later version adds must look at [`Host::rules`].
///
/// # Bugs
///
/// A panic while a call is decoded, priced or executed, or while its error is printed, refuses the
/// call. A hook that panics has failed. Neither ends the program, unless it is built with
/// `panic = "abort"`, or it is the error's destructor that panics.
pub trait Application: Send + 'static {
    /// An operation that accounts can request. Encoded as CBOR, at most 32 KiB.
    type Call: Serialize + DeserializeOwned;
    /// The error returned when a call is refused.
    type Error: std::error::Error + Send + Sync + 'static;

    /// The latest version of the execution rules that this program supports: see
    /// [`Upgrade`](crate::Upgrade).
    const RULES: u32 = 1;

    /// The latest version that begins at its height without a block's confirmation that a quorum
    /// has it. Once set, it must be the same in all programs of a ledger, for ever.
    ///
    /// A new ledger needs no value: all its upgrades wait for a confirmation. On one that began
    /// lenient, `None` lets leaders hold back an upgrade that no quorum has, which takes an honest
    /// leader before its height. If a ledger has halted before rules that no program has, give the
    /// version that was in force: it then goes on under that version.
    const UNCONFIRMED_RULES: Option<u32> = None;

    /// The version from which a ledger that began lenient is [strict](crate::Ledger::is_strict).
    /// Name a version that no earlier program has, and never change it. A new ledger needs no
    /// value: it is strict from its first block.
    const STRICT_FROM: Option<u32> = None;

    /// The version from which a ledger of the first edition is in the
    /// [second](crate::Ledger::is_second_edition), and strict. Name a version that no earlier
    /// program has, and never change it. A ledger that a [`Member`](crate::Member)
    /// begins today needs no value.
    const SECOND_EDITION_FROM: Option<u32> = None;

    /// Returns what a call does if it succeeds. No agreed row depends on this.
    #[doc(hidden)]
    fn effects_of(sender: &Address, call: &Self::Call) -> CallEffects {
        let _ = (sender, call);
        CallEffects::default()
    }

    /// Returns the version of the rules that introduced a call. Until then it is
    /// [unknown](crate::Refused::Unknown), as it is to earlier programs.
    ///
    /// Name every new call here, and every call that uses a new field. Refusing it in
    /// [`execute`](Self::execute) is not the same: its work would count, so that programs could
    /// disagree on whether a block is full.
    fn introduced_in(&self, call: &Self::Call) -> u32 {
        let _ = call;
        1
    }

    /// Returns a call's units of work, which determine its [price](crate::Prices).
    fn cost(&self, call: &Self::Call) -> u64 {
        let _ = call;
        1
    }

    /// Returns a call's units of work under a version of the rules. Implement this in place of
    /// [`cost`](Self::cost) once a version changes a cost.
    fn cost_under(&self, call: &Self::Call, rules: u32) -> u64 {
        let _ = rules;
        self.cost(call)
    }

    /// Reconstructs a call from the events that its transaction [emitted](Host::emit), or returns
    /// `None` if that is impossible. `emitted` holds the events tagged with the sender's address,
    /// newest first. It is used only to [notice a reused request id](crate::Mempool::submit_once)
    /// in blocks of the first edition that no member has any more.
    fn recall(sender: &Address, emitted: &[Event]) -> Option<Self::Call> {
        let _ = (sender, emitted);
        None
    }

    /// Executes a call. The result must depend only on the arguments and the host, so that all
    /// members reach the same state.
    ///
    /// # Errors
    /// The call is refused, and its changes are dropped. A [strict](crate::Ledger::is_strict)
    /// ledger keeps the fee.
    fn execute(&self, call: Self::Call, host: &mut Host<'_>) -> Result<(), Self::Error>;

    /// Writes initial rows, at height 0, on top of those of the [`Setup`](crate::Setup).
    ///
    /// # Errors
    /// a [`Member`](crate::Member) founds nothing, and no member executes block 1.
    fn init(&self, host: &mut Host<'_>) -> Result<(), Self::Error> {
        let _ = host;
        Ok(())
    }

    /// Converts the rows of version `from`, at the very start of the first block under new
    /// [rules](Host::rules). An upgrade may skip versions.
    ///
    /// # Errors
    /// Validators try the migration beforehand, and don't let the new rules begin. If it fails only
    /// in its block, members stop before that block. No block records the failure, so correct the
    /// hook and restart them.
    fn migrate(&self, from: u32, host: &mut Host<'_>) -> Result<(), Self::Error> {
        let _ = (from, host);
        Ok(())
    }

    /// Runs before the calls of each block. An idle ledger makes no blocks, so go by the
    /// [block's time](Host::block) to see what has become due.
    ///
    /// # Errors
    /// The hook's changes are dropped, the error is logged, and the block goes on.
    fn begin_block(&self, host: &mut Host<'_>) -> Result<(), Self::Error> {
        let _ = host;
        Ok(())
    }

    /// Runs after the calls of each block.
    ///
    /// # Errors
    /// As for [`begin_block`](Self::begin_block).
    fn end_block(&self, host: &mut Host<'_>) -> Result<(), Self::Error> {
        let _ = host;
        Ok(())
    }
}
