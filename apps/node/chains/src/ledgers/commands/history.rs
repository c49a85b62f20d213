//! Account statements: the opening balance and each change, for a month or the recent past.

use std::{collections::BTreeMap, io, ops::Range, time::Duration};

use aether_core::Hash;
use aether_ledger::{Address, TransactionId, tokens::Symbol};
use aether_mesh::access::Wall;
use aether_node_api::{
    groups::client::GroupCall,
    ledgers::{LedgerChange, LedgerPayment},
};
use aether_node_frame::{
    terminal::{Common, Connected, Output, output},
    typed,
};
use aether_tables::csv_writer::{CsvWriter, escape};
use anyhow::{Context as _, ensure};
use comfy_table::{Cell, CellAlignment};
use serde_json::Value;

use crate::{
    groups::cli::GroupArgs,
    ledgers::{cli::Period, wallet::Wallet},
};

/// The number of changes per request, and the number shown by default.
const PAGE: usize = 1000;

const DEFAULT_LIMIT: usize = 50;

/// An account's balance per token; the key `None` stands for coins.
type Balances = BTreeMap<Option<Symbol>, i128>;

/// A row of an account's history.
struct Row {
    id: TransactionId,
    height: u64,
    /// Unix time in milliseconds; `None` if the node no longer has the block.
    time_ms: Option<u64>,
    kind: &'static str,
    from: Address,
    to: Address,
    amount: u64,
    token: Option<Symbol>,
    /// The balance after this change, if known.
    balance: Option<i128>,
}

/// Prints an account's history: newest first, or oldest first as CSV.
pub(super) async fn show(
    common: &Common,
    target: &GroupArgs,
    wallet: &Wallet,
    who: &Address,
    period: &Period,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let rows = rows(&node, &target.group, who, period).await?;
    if period.csv {
        return csv(&rows, wallet, who);
    }
    if common.output == Output::Json {
        return rows.iter().try_for_each(|row| Ok(output::json(&row.json()?)?));
    }
    let mut table =
        output::table(&["DATE", "WHAT", "AMOUNT", "", "WHO", "BALANCE", "BLOCK", "TRANSACTION"]);
    for row in &rows {
        let of = row.token.as_ref().map(|token| format!(" {token}")).unwrap_or_default();
        let time = row.time_ms.map(|ms| Wall::from_secs(ms / 1000).to_string());
        let amount = format!("{:+}{of}", row.delta(who));
        let balance = row.balance.map(|balance| format!("{balance}{of}"));
        let (way, other) = match row.counterparty(who) {
            Some(other) if row.from == *who => ("to", other.to_string()),
            Some(other) => ("from", other.to_string()),
            None => ("", String::new()),
        };
        let right = |text: Option<String>| {
            Cell::new(text.unwrap_or_default()).set_alignment(CellAlignment::Right)
        };
        let id = if row.is_opening() { String::new() } else { row.id.to_string() };
        table.add_row([
            Cell::new(time.unwrap_or_default()),
            Cell::new(row.kind),
            right(Some(amount)),
            Cell::new(way),
            Cell::new(other),
            right(balance),
            Cell::new(row.height),
            Cell::new(id),
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

async fn rows(
    node: &Connected,
    ledger: &str,
    who: &Address,
    period: &Period,
) -> anyhow::Result<Vec<Row>> {
    // This makes the node catch up. If it reaches no quorum, the history is shown with a warning.
    let id = node.explain(node.client.ledger(ledger).await)?.id;
    let id: Hash = id.parse().context("the node returned an invalid ledger id")?;
    let call = GroupCall { deadline: Duration::from_secs(10), local: true };
    let account = node.explain(node.client.ledger_account(ledger, who, call).await)?;
    let mut balances: Balances =
        account.tokens.into_iter().map(|(token, has)| (Some(token), has.into())).collect();
    balances.insert(None, account.coins.into());
    let is_whole = period.month.is_some() || period.csv;
    let limit = period.limit.unwrap_or(if is_whole { usize::MAX } else { DEFAULT_LIMIT });
    let times = period.month.clone().unwrap_or(0..u64::MAX);
    let mut rows = Vec::new();
    let mut before = Some(account.height + 1);
    // The height and time of the block at which the displayed history starts.
    let mut start_height = account.height;
    let mut start_time = times.start;
    'all: while let Some(next) = before {
        let page = node.client.ledger_statement(ledger, who, Some(next), PAGE.min(limit)).await;
        let page = node.explain(page)?;
        for change in page.changes {
            if change.time_ms < times.start || rows.len() >= limit {
                break 'all;
            }
            start_height = change.payment.height - 1;
            start_time = times.start.max(change.time_ms);
            let row = Row::new(change);
            let balance = balances.entry(row.token.clone()).or_default();
            let after = *balance;
            *balance -= row.delta(who);
            if times.contains(&row.time_ms.unwrap_or_default()) {
                rows.push(Row { balance: Some(after), ..row });
            }
        }
        before = page.next;
        if before.is_none() {
            start_height = page.begins_after;
            start_time = times.start.max(page.time_ms);
            let lacks_start = page.begins_after > 0 && page.time_ms >= times.start;
            ensure!(
                !(period.month.is_some() && lacks_start),
                "the month's statement would be incomplete, because this node lacks blocks from \
                 before {}: ask a node that has all blocks, or leave out --month",
                Wall::from_secs(page.time_ms / 1000)
            );
        }
    }
    if times.start > 0 {
        start_time = times.start;
    }
    rows.extend(opening_rows(id, who, balances, start_height, start_time));
    if before.is_none() && start_height > 0 && times.start == 0 {
        let remaining = limit.saturating_sub(rows.len());
        rows.extend(older(node, ledger, who, start_height, remaining).await?);
    }
    Ok(rows)
}

/// Returns the rows for the balances before the first displayed change.
fn opening_rows(
    id: Hash,
    who: &Address,
    balances: Balances,
    height: u64,
    time_ms: u64,
) -> Vec<Row> {
    let had = balances.into_iter().filter(|(_, balance)| *balance != 0);
    let row = |(token, balance)| Row {
        id: TransactionId(id),
        height,
        time_ms: (time_ms > 0).then_some(time_ms),
        kind: OPENING,
        from: *who,
        to: *who,
        amount: 0,
        token,
        balance: Some(balance),
    };
    had.map(row).collect()
}

/// Returns the payments from blocks that are lost.
async fn older(
    node: &Connected,
    ledger: &str,
    who: &Address,
    height: u64,
    limit: usize,
) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut before = Some(format!("{}/0", height + 1));
    while let Some(next) = before.filter(|_| rows.len() < limit) {
        let page_size = PAGE.min(limit - rows.len());
        let page = node.client.ledger_payments(ledger, who, Some(&next), page_size).await;
        let page = node.explain(page)?;
        rows.extend(page.payments.into_iter().map(|payment| Row::of(payment, None, "payment")));
        before = page.next;
    }
    if !rows.is_empty() {
        output::note(&format!(
            "this node lacks blocks up to {height}: only payments are shown for those blocks"
        ));
    }
    Ok(rows)
}

fn csv(rows: &[Row], wallet: &Wallet, who: &Address) -> anyhow::Result<()> {
    let names: BTreeMap<Address, String> =
        wallet.list()?.into_iter().map(|(name, address)| (address, name)).collect();
    let header = ["date", "what", "amount", "of", "balance", "who", "name", "block", "transaction"];
    let mut writer = CsvWriter::new(Box::new(io::stdout()), &header)?;
    for row in rows.iter().rev() {
        let other = row.counterparty(who);
        let name = other.and_then(|other| names.get(other));
        let time = row.time_ms.map(|ms| {
            let time = Wall::from_secs(ms / 1000).to_string();
            time.trim_end_matches(" UTC").to_owned()
        });
        writer.write([
            time.unwrap_or_default(),
            row.kind.to_owned(),
            row.delta(who).to_string(),
            row.token.as_ref().map_or("coins".to_owned(), Symbol::to_string),
            row.balance.map(|balance| balance.to_string()).unwrap_or_default(),
            other.map(Address::to_string).unwrap_or_default(),
            name.map(|name| escape(name)).unwrap_or_default(),
            row.height.to_string(),
            if row.is_opening() { String::new() } else { row.id.to_string() },
        ])?;
    }
    Ok(writer.finish()?)
}

/// The kind of an opening-balance row.
const OPENING: &str = "opening";

impl Row {
    fn new(LedgerChange { payment, time_ms, kind }: LedgerChange) -> Self {
        Self::of(payment, Some(time_ms), kind.name())
    }

    fn of(payment: LedgerPayment, time_ms: Option<u64>, kind: &'static str) -> Self {
        let LedgerPayment { id, height, from, to, amount, token } = payment;
        Self { id, height, time_ms, kind, from, to, amount, token, balance: None }
    }

    fn is_opening(&self) -> bool {
        self.kind == OPENING
    }

    /// Returns the counterparty, if any.
    fn counterparty(&self, who: &Address) -> Option<&Address> {
        let other = if self.from == *who { &self.to } else { &self.from };
        (other != who).then_some(other)
    }

    /// Returns the change to the account's balance. The changes of all rows sum to the balance.
    fn delta(&self, who: &Address) -> i128 {
        let amount = i128::from(self.amount);
        match self.kind {
            OPENING => self.balance.unwrap_or_default(),
            "issue" => amount,
            "burn" => -amount,
            _ if self.from == self.to => 0,
            _ if self.from == *who => -amount,
            _ => amount,
        }
    }

    /// Serializes the row as a payment with additional fields.
    fn json(&self) -> anyhow::Result<Value> {
        let Self { id, height, from, to, amount, .. } = *self;
        let token = self.token.clone();
        let payment = LedgerPayment { id, height, from, to, amount, token };
        let mut json = serde_json::to_value(payment)?;
        json["kind"] = self.kind.into();
        if let Some(time_ms) = self.time_ms {
            json["time_ms"] = time_ms.into();
        }
        if let Some(balance) = self.balance {
            json["balance"] = u64::try_from(balance)
                .context("the node's history is inconsistent: balance out of range")?
                .into();
            json["balance_text"] = balance.to_string().into();
        }
        Ok(json)
    }
}

/// Parses a month such as 2026-12 into a range of Unix times in milliseconds.
pub fn month(text: &str) -> Result<Range<u64>, String> {
    let wrong = || "expected a month such as 2026-12".to_owned();
    let (year, month) = typed::trim(text).split_once('-').ok_or_else(wrong)?;
    let year: u64 = year.parse().map_err(|_| wrong())?;
    let month: u64 = month.parse().map_err(|_| wrong())?;
    let start = |year: u64, month: u64| {
        let time = humantime::parse_rfc3339(&format!("{year:04}-{month:02}-01T00:00:00Z")).ok()?;
        let since = time.duration_since(std::time::UNIX_EPOCH).ok()?;
        u64::try_from(since.as_millis()).ok()
    };
    // Validate the month first, so that computing the next one can't overflow.
    let first = start(year, month).ok_or_else(wrong)?;
    let next = if month == 12 { start(year + 1, 1) } else { start(year, month + 1) };
    Ok(first..next.ok_or_else(wrong)?)
}
