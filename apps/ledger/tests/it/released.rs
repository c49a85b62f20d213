//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_ledger::tokens::{
        Call, Escrow, MAX_NAME, MAX_PAYEES, Named, News, NoSymbol, Refusal, Symbol, Token, Tokens,
        holding, holdings,
    };
};
const _: () = {
    use aether_ledger::{
        Account, Address, AddressError, Application, Beginning, BeginningError, Bounds, CallError,
        Effort, Event, Host, KeyFile, KeyFileError, Ledger, Long, MAX_AHEAD, MAX_CALL, MAX_TAG,
        MAX_VALIDATORS, Mempool, Moment, NoSigner, NodeKey, Overdraft, Pending, Place, Prices,
        Receipt, Refused, Sandbox, SignError, Signer, Signers, SignersError, Stake, StakeError,
        Staking, Transaction, TransactionError, TransactionId, Turned, Unsigned, Upgrade,
        UpgradeError, Wallet, lost_coins, own, transactions,
    };
};
const _: fn(&mut aether_ledger::Host<'_>) = |host| host.tell(b"tag", &host.moment().height);
const _: fn(&aether_ledger::Ledger<aether_ledger::tokens::Tokens>) -> &dyn std::panic::UnwindSafe =
    |ledger| ledger;
