//! Statements: an account's transfer events, merged with its other [records](crate::records).

use std::collections::{BTreeMap, BTreeSet};

use aether_consensus::{Group, LocalRows, SubmitError, View};
use aether_ledger_client::{Address, TransactionId};

use super::{TransferEvent, escrow::escrow_account};
use crate::{
    events,
    genesis::GenesisConfig,
    ledger::{Application, Ledger, index},
    records::{self, Cause, Entry, Movement, Stamp},
    staking::{NodeKey, slashed_share, stake_account},
};

/// A page of the changes of an account's balances.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statement {
    /// The changes, newest first.
    pub changes: Vec<Change>,
    /// The `before` of the next page, if there may be one.
    pub next: Option<u64>,
    /// On the last page, the height after which the statement is complete. It is 0 unless blocks
    /// of the [first edition](Ledger::is_second_edition) are lost, or out of reach.
    pub begins_after: u64,
    /// The time at which it begins, in milliseconds since 1970, or 0 if that is unknown.
    pub time: u64,
}

/// A change of an account's balance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The transaction. For slashed coins, this is the offender's key.
    pub id: TransactionId,
    /// The block's height.
    pub height: u64,
    /// The block's time, in milliseconds since 1970.
    pub time: u64,
    /// The reason.
    pub kind: ChangeKind,
    /// The accounts and the amount. Tokens that are issued or burnt name one account twice.
    pub transfer: TransferEvent,
}

/// The reason for a [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// A payment.
    Payment,
    /// A transaction's fee.
    Fee,
    /// Funds were put in escrow, or an escrow was settled.
    Escrow,
    /// Coins were staked, redeemed or slashed.
    Stake,
    /// Tokens were issued.
    Issue,
    /// Tokens were burnt.
    Burn,
}

/// Returns the latest `limit` changes of an account's balances in the blocks below `before`, and
/// the other changes in the oldest of those blocks.
///
/// On a ledger of your own, it has the fees, and the calls' [`TransferEvent`]s that are tagged with
/// the account. It has the stakes too, except those in old blocks that this member had to index.
///
/// **Consistency.** As for [`Group::query_local`].
///
/// **Cost.** It follows the size of the page. A member that is still indexing blocks of the first
/// edition finishes that before it returns the last page.
///
/// # Errors
/// The member has stopped.
pub async fn statement<A: Application>(
    group: &Group<Ledger<A>>,
    account: Address,
    before: Option<u64>,
    limit: usize,
) -> Result<Statement, SubmitError> {
    let read = || {
        group.with_local_rows(move |ledger, view, records| {
            let end = before.unwrap_or(u64::MAX).min(view.height() + 1);
            Books { ledger, view, records }.page(&account, end, limit.max(1))
        })
    };
    let mut page = read().await?;
    if page.next.is_none() && page.begins_after > 0 {
        index::complete(group).await?;
        page = read().await?;
    }
    if page.begins_after == 0 {
        page.time = group.genesis().time;
    }
    Ok(page)
}

/// Orders the changes of a block. A transaction's fee comes before its events.
type Place = (u64, u32, bool, Option<Stamp>);

struct Books<'b, 's, 'a, A> {
    ledger: &'b Ledger<A>,
    view: &'b View<'b>,
    records: &'b LocalRows<'s, 'a>,
}

impl<A: Application> Books<'_, '_, '_, A> {
    fn page(&self, account: &Address, end: u64, limit: usize) -> Statement {
        let gap = records::top_gap(self.records, self.view.height());
        let (mut begins_after, mut time) = gap.map_or((0, 0), |gap| (gap.last, gap.next_time));
        let start = self.start(account, begins_after + 1, end, limit);
        let mut changes = self.transfers(account, start, end);
        let entries = self.entries(account, start, end);
        let has_past = entries.iter().any(|entry| is_past(entry.movement.cause));
        let amounts = if has_past { self.past_amounts(begins_after, end) } else { BTreeMap::new() };
        for Entry { stamp, mut movement } in entries {
            if is_past(movement.cause) {
                let Some(amount) = amounts.get(&stamp) else {
                    (begins_after, time) = (stamp.height, stamp.time);
                    continue;
                };
                movement.amount = *amount;
            }
            if movement.amount > 0 {
                let place = (stamp.height, stamp.events, false, Some(stamp));
                changes.insert(place, change_of(stamp, movement));
            }
        }
        let changes = changes.into_values().rev().filter(|change| change.height > begins_after);
        let next = (start > begins_after + 1).then_some(start);
        Statement { changes: changes.collect(), next, begins_after, time }
    }

    /// Returns the height of the account's `limit`th change below `end`, but at least `first`.
    fn start(&self, account: &Address, first: u64, end: u64, limit: usize) -> u64 {
        let events = events::newest(self.view, account.as_bytes(), Some((end, 0)), limit);
        let [from, to] = [first, end].map(|height| records::entries_from(account, height));
        let entries = self.records.last(&from[..]..&to[..], limit).into_iter();
        let heights = entries.filter_map(Entry::read).map(|entry| entry.stamp.height);
        let mut heights: Vec<u64> = heights.chain(events.iter().map(|one| one.place.0)).collect();
        heights.sort_unstable();
        heights.into_iter().nth_back(limit - 1).map_or(first, |height| height.max(first))
    }

    fn transfers(&self, account: &Address, start: u64, end: u64) -> BTreeMap<Place, Change> {
        let events = events::within(self.view, account.as_bytes(), start..end);
        let changes = events.into_iter().filter_map(|event| {
            let transfer: TransferEvent = event.read()?;
            let is_escrow = [transfer.from, transfer.to].contains(&escrow_account());
            let kind = if is_escrow { ChangeKind::Escrow } else { ChangeKind::Payment };
            let (height, number) = event.place;
            let time = self.ledger.receipt(self.view, &event.id)?.time;
            Some((
                (height, number, true, None),
                Change { id: event.id, height, time, kind, transfer },
            ))
        });
        changes.collect()
    }

    /// Returns an account's entries in a range of blocks, oldest first.
    fn entries(&self, account: &Address, start: u64, end: u64) -> Vec<Entry> {
        let [from, to] = [start, end].map(|height| records::entries_from(account, height));
        let rows = self.records.range(&from[..]..&to[..]);
        let mut entries: Vec<_> = rows.filter_map(Entry::read).collect();
        entries.sort_by_key(|entry| entry.stamp);
        entries
    }

    fn past_amounts(&self, begins_after: u64, end: u64) -> BTreeMap<Stamp, u64> {
        let entries = self.entries(&stake_account(), begins_after + 1, end);
        follow_stakes(self.ledger.beginning(), entries, begins_after == 0)
    }
}

/// Returns the amounts that old blocks don't name, given the entries of the account that holds the
/// stakes. Unless those begin at the genesis, a stake is known only once it has been redeemed.
fn follow_stakes(
    config: &GenesisConfig,
    entries: Vec<Entry>,
    is_whole: bool,
) -> BTreeMap<Stamp, u64> {
    let percent = config.staking.map_or(0, |staking| staking.lost);
    let first = config.stakes.iter().filter(|_| is_whole);
    let mut stakes: BTreeMap<Vec<u8>, u64> =
        first.map(|(NodeKey(key), _, coins)| (key.as_bytes().to_vec(), *coins)).collect();
    let mut slashed = BTreeSet::new();
    let mut amounts = BTreeMap::new();
    for Entry { stamp, movement } in entries {
        let Movement { cause, amount, subject: validator, .. } = movement;
        let known = stakes.remove(&validator).or(is_whole.then_some(0));
        let is_new = cause == Cause::PastSlash && slashed.insert((validator.clone(), amount));
        let taken = match cause {
            Cause::PastSlash if is_new => known.map(|has| slashed_share(has, percent, false)),
            Cause::PastSlash => Some(0),
            Cause::PastRedeem => known,
            _ => Some(amount),
        };
        let left = match cause {
            Cause::Stake => known.map(|has| has.saturating_add(amount)),
            Cause::Redeem | Cause::PastRedeem => Some(0),
            _ => known.zip(taken).map(|(has, taken)| has.saturating_sub(taken)),
        };
        amounts.extend(taken.map(|taken| (stamp, taken)));
        stakes.extend(left.map(|left| (validator, left)));
    }
    amounts
}

const fn is_past(cause: Cause) -> bool {
    matches!(cause, Cause::PastRedeem | Cause::PastSlash)
}

fn change_of(Stamp { id, height, time, .. }: Stamp, movement: Movement) -> Change {
    let Movement { cause, from, to, amount, subject } = movement;
    let symbol = || String::from_utf8(subject).ok()?.try_into().ok();
    let (kind, token) = match cause {
        Cause::Fee => (ChangeKind::Fee, None),
        Cause::Issue => (ChangeKind::Issue, symbol()),
        Cause::Burn => (ChangeKind::Burn, symbol()),
        _ => (ChangeKind::Stake, None),
    };
    Change { id, height, time, kind, transfer: TransferEvent { from, to, token, amount } }
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;

    use super::*;
    use crate::{params::Staking, staking::staking};

    #[test]
    fn an_old_redemption_pays_what_was_staked_less_one_slash_for_each_epoch() {
        let validator = PublicKey::from_bytes([1; 32]);
        let staking_rules = Some(Staking { least: 1, term: 0, lost: 10 });
        let config = GenesisConfig { staking: staking_rules, ..GenesisConfig::default() };
        let stake = (Cause::Stake, 1000);
        let redeem = (Cause::PastRedeem, 0);
        let offence = |epoch| (Cause::PastSlash, epoch);
        // The changes, and the last one's amount with all blocks and without the first.
        for (changes, expected) in [
            (&[stake, stake, redeem][..], [Some(2000), None]),
            (&[stake, redeem, stake, redeem], [Some(1000), Some(1000)]),
            (&[stake, offence(0), offence(0), redeem], [Some(900), None]),
            (&[stake, offence(0), offence(1), redeem], [Some(810), None]),
            (&[offence(0), stake, offence(0), redeem], [Some(1000), None]),
            (&[(Cause::Redeem, 5), stake, (Cause::Slash, 100), offence(1)], [Some(90), Some(90)]),
        ] {
            let entry = |(&(cause, amount), height)| Entry {
                stamp: Stamp::of_slash(height, 0, &validator, 0),
                movement: staking(cause, stake_account(), &validator, amount),
            };
            let entries: Vec<Entry> = changes.iter().zip(1..).map(entry).collect();
            let last = entries.last().unwrap().stamp;
            let amount = |is_whole| follow_stakes(&config, entries.clone(), is_whole).remove(&last);
            assert_eq!([true, false].map(amount), expected, "{changes:?}");
        }
    }
}
