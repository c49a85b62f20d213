//! `aether ledger`.

mod accounts;
pub mod dev;
mod export;
pub mod faucet;
pub mod history;
mod keys;
mod lists;
mod proofs;
mod request;
mod signing;

use std::{collections::BTreeMap, ops::Range};

use aether_ledger::{
    Address, NodeKey, RequestId,
    tokens::{Call, Escrow},
};
use aether_mesh::{
    PeerId,
    access::{Wall, wall_now},
    identity::public_key,
};
use aether_node_api::{
    groups::{GroupMembers, client::GroupCall},
    ledgers::{LedgerStanding, LedgerTransaction, NewLedger, NewStaking, lists::LedgerRules},
};
use aether_node_frame::{
    terminal::{
        Common, Connected, Interrupted, Output, input::or_stdin, output, unchanged, until_stopped,
    },
    typed,
};
use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use self::request::{Request, not_submitted, transact, unknown_if_repeated};
use super::{
    cli::{Init, LedgerCommand, SignArgs, StakingArgs, ValidatorArgs},
    wallet::Wallet,
};
use crate::groups::{
    cli::{Group, GroupArgs, GroupCallArgs},
    commands::{self as groups, members, print_ticket},
};

/// Unix times of this century, in seconds. Read as milliseconds they fall in the 1970s, so an
/// escrow with such a deadline would already have expired.
const SECONDS: Range<u64> = 946_684_800..4_102_444_800;

/// The number of recent blocks over which validator uptime is computed.
const UPTIME_WINDOW: u64 = 100;

pub(crate) async fn ledger(common: &Common, command: LedgerCommand) -> anyhow::Result<()> {
    // Transaction commands handle Ctrl-C themselves, to explain how to retry.
    let is_transaction = matches!(
        command,
        LedgerCommand::Send { .. }
            | LedgerCommand::Call { .. }
            | LedgerCommand::Stake { .. }
            | LedgerCommand::Unstake { .. }
            | LedgerCommand::Redeem { .. }
    );
    let work = Box::pin(run(common, command));
    if is_transaction { work.await } else { until_stopped(false, work).await }
}

async fn run(common: &Common, command: LedgerCommand) -> anyhow::Result<()> {
    let wallet = || anyhow::Ok(Wallet::new(&common.data_folder()?));
    match command {
        LedgerCommand::Init(args) => init(common, &wallet()?, args).await,
        LedgerCommand::Join(args) => groups::run(common, Group::Join(args)).await,
        LedgerCommand::Expel(args) => groups::run(common, Group::Expel(args)).await,
        LedgerCommand::Vote { args, rules } => vote(common, &args, rules).await,
        LedgerCommand::Recovery(args) => groups::run(common, Group::Recovery(args)).await,
        LedgerCommand::Leave(args) => groups::run(common, Group::Leave(args)).await,
        LedgerCommand::List(remote) => lists::ledgers(common, &remote).await,
        LedgerCommand::Ticket(target) => groups::run(common, Group::Ticket(target)).await,
        LedgerCommand::Names(target) => lists::names(common, &target).await,
        LedgerCommand::Tokens(target) => lists::tokens(common, &target).await,
        LedgerCommand::Escrows(target) => lists::escrows(common, &target).await,
        LedgerCommand::Status(target) => status(common, &target).await,
        LedgerCommand::Validators(target) => validators(common, &target).await,
        LedgerCommand::Keys(command) => keys::run(common, &wallet()?, &command).await,
        LedgerCommand::Faucet(faucet) => faucet::run(common, &wallet()?, faucet).await,
        LedgerCommand::Send { args, to, amount, of: token, signed } => {
            let failed = |error| not_submitted(unknown_if_repeated(signed.id.is_some(), error));
            let payee = lists::resolve(common, &args.target, &to, args.call(false))
                .await
                .map_err(failed)?;
            let call = Call::Pay { token, to: vec![(payee, amount)] };
            submit(common, &args, &wallet()?, &signed, &call).await
        }
        LedgerCommand::Call { args, call, signed } => {
            submit(common, &args, &wallet()?, &signed, &parse_call(&or_stdin(call)?)?).await
        }
        LedgerCommand::Stake { args, coins, voter } => {
            let call = |validator| Call::Stake { validator, coins };
            stake(common, &args, &wallet()?, &voter, call).await
        }
        LedgerCommand::Unstake { args, voter } => {
            let call = |validator| Call::Unstake { validator };
            stake(common, &args, &wallet()?, &voter, call).await
        }
        LedgerCommand::Redeem { args, voter } => {
            let call = |validator| Call::Redeem { validator };
            stake(common, &args, &wallet()?, &voter, call).await
        }
        LedgerCommand::Collect { target, to } => collect(common, &target, &to).await,
        LedgerCommand::Accounts(target) => accounts::show(common, &target, &wallet()?).await,
        LedgerCommand::Export(target) => export::run(common, &target).await,
        LedgerCommand::Balance { args, who, local } => {
            let who = lists::resolve(common, &args.target, &who, args.call(local)).await?;
            balance(common, &args, &who, local).await
        }
        LedgerCommand::History { target, who, period } => {
            let local = GroupCall { local: true, ..GroupCall::default() };
            let who = lists::resolve(common, &target, &who, local).await?;
            history::show(common, &target, &wallet()?, &who, &period).await
        }
        LedgerCommand::Tx { target, id } => {
            let node = Connected::new(common, &target.remote)?;
            let found = node.client.ledger_transaction(&target.group, &id).await;
            print_transaction(common, &node.explain(found)?)
        }
        LedgerCommand::Prove { args, what, file } => {
            proofs::prove(common, &args, &what, &file).await
        }
        LedgerCommand::Verify { file, trust } => proofs::verify(common, &file, trust).await,
    }
}

async fn init(common: &Common, wallet: &Wallet, args: Init) -> anyhow::Result<()> {
    let Init { new, fund, accounts_of, fee, fee_per_byte, staking, governor, fees_to } = args;
    let node = Connected::new(common, &new.remote)?;
    let mut accounts = match accounts_of {
        Some(other) => accounts::spendable(&node, &other).await?,
        None => BTreeMap::new(),
    };
    let staking = staking_of(wallet, &staking)?;
    for (who, coins) in fund {
        let has = accounts.entry(wallet.address(&who)?).or_insert(0_u64);
        *has = has.checked_add(coins).context("initial balance is too large")?;
    }
    let governor = governor.map(|who| wallet.address(&who)).transpose()?;
    let fees_to = fees_to.map(|who| wallet.address(&who)).transpose()?;
    let mut group = new.group();
    if staking.is_some() {
        group.validators = 1;
    }
    let new = NewLedger { group, accounts, fee, fee_per_byte, staking, governor };
    let group = node.explain(node.client.create_ledger(&new, fees_to).await)?;
    print_ticket(common, &node, &group).await
}

async fn vote(common: &Common, args: &GroupCallArgs, version: u32) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let before = unchanged::look(node.client.ledger_rules(&args.target.group)).await;
    let voted = node.client.vote_for_ledger_rules(&args.target.group, version, args.call(false));
    let rules = node.explain(voted.await)?;
    unchanged::note_if(
        before.is_some_and(|old| old.version == version),
        "this version was already in force",
    );
    if common.output == Output::Json {
        return Ok(output::json(&rules)?);
    }
    Ok(output::line(&match rules.version == version {
        true => format!("version {version} of the rules is in force"),
        false => format!("vote recorded: version {version} begins once a quorum has voted for it"),
    })?)
}

async fn collect(common: &Common, target: &GroupArgs, to: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let to = lists::resolve(common, target, to, GroupCall::default()).await?;
    let fees = node.explain(node.client.collect_ledger_fees(&target.group, &to).await)?;
    unchanged::note_if(fees.id.is_none(), "this node has earned no more than a payment costs");
    if common.output == Output::Json {
        return Ok(output::json(&fees)?);
    }
    Ok(output::line(&match fees.id {
        Some(id) => format!("paid {} coins to {to}, by transaction {id}", fees.amount_text),
        None => format!("no fees to collect: this node's account is {}", fees.from),
    })?)
}

async fn status(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    // A node that is far behind doesn't report the rules.
    let rules = node.client.ledger_rules(&target.group).await.ok();
    let ledger = match rules {
        Some(_) => node.explain(node.client.ledger(&target.group).await)?,
        None => node.explain(node.client.local_ledger(&target.group).await)?,
    };
    let health = groups::status::health(&node, &ledger.id).await?;
    if common.output == Output::Json {
        let mut object = serde_json::to_value(&ledger)?;
        object["health"] = json!(health);
        object["rules"] = json!(rules);
        return Ok(output::json(&object)?);
    }
    let mut table = output::table(&["LEDGER", &output::sanitize(&ledger.name)]);
    let validators: Vec<_> = ledger.validators.iter().map(ToString::to_string).collect();
    let refused = rules.as_ref().map_or("-", |rules| if rules.strict { "pay" } else { "are free" });
    let fee = ledger.fee;
    let byte = ledger.fee_per_byte;
    let members = node.client.group_members(&target.group).await.ok();
    let lost: Vec<_> = members.iter().flat_map(unlinked).map(ToString::to_string).collect();
    let lost = if lost.is_empty() { "-".to_owned() } else { lost.join("\n") };
    for (name, value) in [
        ("id", ledger.id),
        ("block", ledger.height.to_string()),
        ("state", ledger.root),
        ("minimum fee", format!("{fee}, plus {byte} per byte")),
        ("rules", rules.as_ref().map_or("-".to_owned(), describe_rules)),
        ("edition", rules.as_ref().map_or("-".to_owned(), |rules| rules.edition.to_string())),
        ("refused calls", refused.to_owned()),
        ("validators", validators.join("\n")),
        ("not linked", lost),
    ] {
        table.add_row([name, &value]);
    }
    table.add_rows(groups::status::health_rows(&health));
    Ok(output::line(&table.trim_fmt())?)
}

fn describe_rules(rules: &LedgerRules) -> String {
    let LedgerRules { version, supported, upgrade, .. } = rules;
    let Some(next) = upgrade else { return format!("version {version}") };
    let advice = match next.version > *supported {
        true => "it waits until a quorum has it; this program lacks it",
        false => "an idle ledger makes no blocks",
    };
    format!("version {version}; {} from block {} ({advice})", next.version, next.height)
}

async fn validators(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let ledger = node.explain(node.client.ledger(&target.group).await)?;
    let blocks =
        node.explain(node.client.ledger_blocks(&target.group, None, UPTIME_WINDOW).await)?.blocks;
    let turns = ledger.validators.iter().map(|peer| {
        let led = blocks.iter().filter(|block| block.proposer == *peer).count();
        (peer, led, blocks.iter().filter(|block| block.missed.contains(peer)).count())
    });
    let members = node.explain(node.client.group_members(&target.group).await)?;
    let lost: Vec<&PeerId> = unlinked(&members).collect();
    if common.output == Output::Json {
        let turn = |(peer, led, missed): (&PeerId, usize, usize)| {
            let is_linked = !lost.contains(&peer);
            let peer = peer.to_string();
            json!({ "peer": peer, "blocks": led, "missed": missed, "is_linked": is_linked })
        };
        return Ok(turns.map(turn).try_for_each(|turn| output::json(&turn))?);
    }
    let health = groups::status::health(&node, &ledger.id).await?;
    let own = members.members.iter().find(|member| member.is_self);
    let trouble =
        |peer: &PeerId| members::trouble(&health, peer, own.is_some_and(|own| own.peer == *peer));
    let mut table = output::table(&["VALIDATOR", "UPTIME", "BLOCKS", "MISSED", "STATUS"]);
    for (peer, led, missed) in turns {
        let uptime = (100 * led).checked_div(led + missed).unwrap_or(100);
        table.add_row([
            peer.to_string(),
            format!("{uptime} %"),
            led.to_string(),
            missed.to_string(),
            if lost.contains(&peer) {
                "not linked".to_owned()
            } else {
                trouble(peer).unwrap_or_else(|| "up".to_owned())
            },
        ]);
    }
    output::note(&format!("uptime over the last {} blocks", blocks.len()));
    output::line(&table.trim_fmt())?;
    if !lost.is_empty() {
        let ledger = output::sanitize(&target.group);
        output::note(&format!(
            "to replace a permanently lost validator, run on the other validators: `aether group \
             elect {ledger} NEW --replace LOST`"
        ));
    }
    members::motions(&members)
}

/// Returns the validators that the queried node is not connected to.
fn unlinked(members: &GroupMembers) -> impl Iterator<Item = &PeerId> {
    let lost = members.members.iter().filter(|member| !member.is_linked && !member.is_self);
    lost.map(|member| &member.peer)
}

/// Returns a new ledger's staking parameters, if its validators are selected by stake.
fn staking_of(wallet: &Wallet, stakes: &StakingArgs) -> anyhow::Result<Option<NewStaking>> {
    let StakingArgs { staked_by, least_stake: least, term, lost } = stakes;
    let Some(founder) = staked_by else { return Ok(None) };
    let founder = wallet.address(founder)?;
    let term_seconds = term.as_secs();
    Ok(Some(NewStaking { founder, least: *least, term_seconds, lost_percent: *lost }))
}

/// Submits a call that changes a node's stake.
async fn stake(
    common: &Common,
    args: &GroupCallArgs,
    wallet: &Wallet,
    voter: &ValidatorArgs,
    call: impl FnOnce(NodeKey) -> Call,
) -> anyhow::Result<()> {
    let peer = match voter.node {
        Some(peer) => peer,
        None => {
            let unknown = |error| unknown_if_repeated(voter.signed.id.is_some(), error);
            let node = Connected::new(common, &args.target.remote).map_err(unknown)?;
            node.explain(node.client.status().await).map_err(unknown)?.peer
        }
    };
    let key = public_key(&peer).with_context(|| format!("invalid node id {peer}"))?;
    submit(common, args, wallet, &voter.signed, &call(key.into())).await
}

/// Parses a call. Rejects unknown keys, such as a misspelled `token`, which would otherwise be
/// silently ignored.
fn parse_call(text: &str) -> anyhow::Result<Call> {
    let given = typed::json(text).map_err(anyhow::Error::msg).context("invalid ledger call")?;
    let call: Call = serde_json::from_str(typed::trim(text)).context("invalid ledger call")?;
    if let Call::Hold(Escrow { until, .. }) = &call
        && SECONDS.contains(until)
    {
        bail!("`until` must be in milliseconds, but {until} looks like seconds: multiply by 1000");
    }
    if let Call::Hold(Escrow { until, .. }) = &call
        && *until <= wall_now().as_secs() * 1000
    {
        bail!("the escrow's deadline is in the past: {}", Wall::from_secs(until / 1000));
    }

    let read = serde_json::to_value(&call)?;
    match unknown_key(&given, &read) {
        Some(key) => bail!("unknown field {key:?} in the call: remove it, or check for a typo"),
        None => Ok(call),
    }
}

/// Returns a key of `given` that is missing from the re-serialized call `read`.
fn unknown_key<'a>(given: &'a Value, read: &Value) -> Option<&'a str> {
    match (given, read) {
        (Value::Object(given), Value::Object(read)) => {
            given.iter().find_map(|(key, value)| match read.get(key) {
                Some(read) => unknown_key(value, read),
                None => Some(&key[..]),
            })
        }
        (Value::Array(given), Value::Array(read)) => {
            given.iter().zip(read).find_map(|(given, read)| unknown_key(given, read))
        }
        _ => None,
    }
}

/// Signs and submits a call, and prints the transaction once it is final.
async fn submit(
    common: &Common,
    args: &GroupCallArgs,
    wallet: &Wallet,
    SignArgs { from, signer, fee, id }: &SignArgs,
    call: &Call,
) -> anyhow::Result<()> {
    let once = id.is_some();
    let node = Connected::new(common, &args.target.remote)
        .map_err(|error| unknown_if_repeated(once, error))?;
    let id = id.clone().unwrap_or_else(RequestId::random);
    let request = Request { call, id: &id, once, fee: *fee };
    let work = async {
        let done = match signer {
            Some(command) => {
                let mut signer = signing::ExternalSigner::start(command).await?;
                transact(&node, args, &mut signer, &request).await?
            }
            None => transact(&node, args, &mut wallet.open(from)?, &request).await?,
        };
        match common.output {
            Output::Json => Ok(output::json(&done)?),
            Output::Table => Ok(output::line(&done.id.0.to_string())?),
        }
    };
    let result = until_stopped(false, work).await;
    if let (Err(error), Some(again)) = (&result, request.retry_hint())
        && error.is::<Interrupted>()
    {
        output::note(&again);
    }
    result
}

fn print_transaction(common: &Common, transaction: &LedgerTransaction) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(transaction)?);
    }
    Ok(output::line(&match &transaction.standing {
        LedgerStanding::Waiting => "pending: waiting for consensus".to_owned(),
        LedgerStanding::Final { height, time_ms } => {
            format!("final in block {height}, at {}", Wall::from_secs(time_ms / 1000))
        }
        LedgerStanding::Refused { why } => format!("refused: {}", output::sanitize(why)),
    })?)
}

async fn balance(
    common: &Common,
    args: &GroupCallArgs,
    who: &Address,
    local: bool,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let account = node.client.ledger_account(&args.target.group, who, args.call(local)).await;
    let account = node.explain(account)?;
    if common.output == Output::Json {
        return Ok(output::json(&account)?);
    }
    if account.tokens.is_empty() {
        return Ok(output::line(&account.coins.to_string())?);
    }
    let mut table = output::table(&["AMOUNT", "OF"]);
    table.add_row([account.coins.to_string(), "coins".to_owned()]);
    for (token, amount) in account.tokens {
        table.add_row([amount.to_string(), token.to_string()]);
    }
    Ok(output::line(&table.trim_fmt())?)
}
