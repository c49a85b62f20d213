//! Machine-readable export of a ledger's transactions.

use std::collections::{BTreeMap, BTreeSet};

use aether_ledger::{Address, GenesisConfig, Setup, Signers};
use aether_light::Genesis;
use aether_mesh::identity::public_key;
use aether_node_frame::terminal::{Common, Connected, output};

use crate::groups::cli::GroupArgs;

/// The number of blocks listed per request.
const PAGE: u64 = 200;

/// Returns the accounts' balances at genesis.
fn opening(genesis: &Genesis) -> anyhow::Result<BTreeMap<String, u64>> {
    let begun = GenesisConfig::of(genesis)?;
    let staked = begun.stakes.iter().map(|(_, _, coins)| *coins);
    let staked = staked.map(|coins| (Address::of_application("stakes"), coins));
    let mut opening = BTreeMap::new();
    for (account, coins) in begun.accounts.iter().copied().chain(staked) {
        *opening.entry(account.to_string()).or_default() += coins;
    }
    Ok(opening)
}

/// Prints the transactions of the blocks that this node has. If the node has the full history, the
/// first line also carries the opening balances.
pub(super) async fn run(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let mut full = Vec::new();
    let mut next = None;
    // An archive may fetch older blocks meanwhile, so the list says where the export begins.
    let mut oldest = None;
    loop {
        let page = node.explain(node.client.ledger_blocks(&target.group, next, PAGE).await)?;
        full.extend(
            page.blocks.iter().filter(|block| block.transactions > 0).map(|block| block.height),
        );
        oldest = page.blocks.last().map(|block| block.height).or(oldest);
        next = page.next;
        if next.is_none() {
            break;
        }
    }
    let missing = match oldest {
        Some(height) => height - 1,
        None => node.explain(node.client.local_ledger(&target.group).await)?.height,
    };
    let genesis = Genesis::decode(&node.explain(node.client.ledger_genesis(&target.group).await)?)?;
    let recipient = Setup::fee_recipient_in(&genesis);
    let mut opening = match missing {
        0 => Some(opening(&genesis)?),
        missing => {
            output::note(&format!(
                "this node lacks blocks 1 to {missing}, so their transactions and the opening \
                 balances are omitted: export on a node that has all blocks"
            ));
            None
        }
    };
    let is_strict = node.explain(node.client.ledger_rules(&target.group).await)?.strict;
    for height in full.into_iter().rev() {
        let block = node.explain(node.client.ledger_block(&target.group, height).await)?;
        let proposer = public_key(&block.block.proposer);
        let proposer = proposer.map(|key| Signers::one(key).address());
        let mut charged = BTreeSet::new();
        if is_strict && block.calls.iter().any(|call| !call.done) {
            charged.extend(node.explain(node.client.ledger_charged(&target.group, height).await)?);
        }
        for call in block.calls {
            let mut line = serde_json::to_value(&call)?;
            line["charged"] = charged.remove(&call.id).into();
            line["block"] = height.into();
            line["time_ms"] = block.block.time_ms.into();
            line["fee_to"] = serde_json::to_value(recipient.or(proposer))?;
            if let Some(opening) = opening.take() {
                let text = opening.iter().map(|(account, coins)| (account, coins.to_string()));
                line["opening_text"] = serde_json::to_value(text.collect::<BTreeMap<_, _>>())?;
                line["opening"] = serde_json::to_value(opening)?;
            }
            output::json(&line)?;
        }
    }
    Ok(())
}
