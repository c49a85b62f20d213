//! The balances of all accounts, for auditing the total or seeding another ledger.

use std::collections::BTreeMap;

use aether_ledger::Address;
use aether_node_frame::terminal::{Common, Connected, Output, output};
use comfy_table::{Cell, CellAlignment};

use crate::{groups::cli::GroupArgs, ledgers::wallet::Wallet};

pub(super) async fn show(
    common: &Common,
    target: &GroupArgs,
    wallet: &Wallet,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let names: BTreeMap<Address, String> =
        wallet.list()?.into_iter().map(|(name, address)| (address, name)).collect();
    let mut after = None;
    let mut sum = 0_u128;
    let mut table = output::table(&["ACCOUNT", "NAME", "COINS"]);
    loop {
        let page = node.client.ledger_accounts(&target.group, after.as_ref()).await;
        let page = node.explain(page)?;
        for holder in &page.accounts {
            sum += u128::from(holder.coins);
            if common.output == Output::Json {
                output::json(holder)?;
                continue;
            }
            let name = names
                .get(&holder.address)
                .map_or_else(|| system_label(&holder.address), String::clone);
            table.add_row([Cell::new(holder.address), Cell::new(name), right(&holder.coins)]);
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    if common.output == Output::Json {
        return Ok(());
    }
    table.add_row([Cell::new("all"), Cell::new(""), right(&sum)]);
    Ok(output::line(&table.trim_fmt())?)
}

fn right(amount: &impl ToString) -> Cell {
    Cell::new(amount.to_string()).set_alignment(CellAlignment::Right)
}

/// Returns the label of a system account, or an empty string for any other account.
fn system_label(address: &Address) -> String {
    let known = [("escrow", "(escrows)"), ("stakes", "(stakes)"), ("lost stakes", "(lost stakes)")];
    let known = known.into_iter().find(|(name, _)| *address == Address::of_application(name));
    known.map(|(_, label)| label.to_owned()).unwrap_or_default()
}

/// Returns a ledger's spendable balances, for use as another ledger's initial balances.
pub(super) async fn spendable(
    node: &Connected,
    ledger: &str,
) -> anyhow::Result<BTreeMap<Address, u64>> {
    let mut accounts = BTreeMap::new();
    let mut after = None;
    loop {
        let page = node.explain(node.client.ledger_accounts(ledger, after.as_ref()).await)?;
        for holder in page.accounts {
            if holder.address.is_lost() {
                let coins = holder.coins;
                let what = system_label(&holder.address);
                output::note(&format!("not copying {coins} unspendable coins of {ledger} {what}"));
            } else {
                accounts.insert(holder.address, holder.coins);
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(accounts);
        }
    }
}
