//! Reads what a node tells of a ledger's past.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{FUNDS, signing::address};
use crate::{
    http::{Api, list, number, text},
    machine::Reply,
    proto::books::Telling,
    workloads::NAME,
};

/// Returns the list of blocks. Its heights say where it begins.
pub(super) fn blocks(api: Api) -> Result<Telling> {
    let mut blocks = Vec::new();
    let mut query = String::new();
    loop {
        let page = api.ask(&format!("/v1/ledgers/{NAME}/blocks?limit=200{query}"))?.current()?;
        for block in list(&page["blocks"])? {
            blocks.push((number(&block["height"])?, block.to_string()));
        }
        let Some(next) = page["next"].as_u64() else { break };
        query = format!("&before={next}");
    }
    let (newest, oldest) = blocks.first().zip(blocks.last()).context("the node has no block")?;
    let mut telling = Telling::new("the list of blocks", oldest.0 - 1, newest.0);
    blocks.into_iter().for_each(|(height, block)| telling.add(height, block, 0));
    Ok(telling)
}

/// Returns an account's statement, which must explain its balance.
pub(super) fn statement(api: Api, subject: &'static str, account: u8) -> Result<Telling> {
    let owner = address(account);
    let path = format!("/v1/ledgers/{NAME}/accounts/{owner}");
    let state = api.get(&format!("{path}?local=true"))?;
    let until = number(&state["height"])?;
    let mut telling = Telling::new(subject, 0, until);
    telling.total = Some(i128::from(number(&state["coins"])?) - i128::from(FUNDS));
    let mut next = Some(until + 1);
    while let Some(before) = next {
        let page = api.ask(&format!("{path}/statement?limit=1000&before={before}"))?.current()?;
        for change in list(&page["changes"])? {
            let sign = i128::from(change["to"] == owner) - i128::from(change["from"] == owner);
            let amount = sign * i128::from(number(&change["amount"])?);
            telling.add(number(&change["height"])?, change.to_string(), amount);
        }
        telling.after = number(&page["begins_after"])?;
        next = page["next"].as_u64();
    }
    Ok(telling)
}

/// Reads the output of `ledger export`, as far as the block `until`.
pub(crate) fn read_export(reply: &Reply, until: u64) -> Result<Telling> {
    ensure!(reply.is_ok(), "{}", reply.errors);
    let lines = reply.output.lines().map(serde_json::from_str::<Value>);
    let lines = lines.collect::<Result<Vec<_>, _>>()?;
    // An export that lacks the beginning has a note, and no opening balances.
    let after = match lines.first() {
        _ if reply.errors.is_empty() => 0,
        Some(first) if first.get("opening").is_some() => 0,
        Some(first) => number(&first["block"])?.saturating_sub(1),
        None => until,
    };
    let mut telling = Telling::new("the export", after, until);
    for line in lines {
        let facts = ["sender", "nonce", "fee", "fee_to", "done", "charged", "time_ms", "call"];
        let facts = facts.map(|name| line[name].to_string()).join(" ");
        telling.add(number(&line["block"])?, format!("{} {facts}", text(&line["id"])?), 0);
    }
    Ok(telling)
}
