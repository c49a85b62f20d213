//! Searching logs. The results are limited, not the range of blocks.

use std::{ops::RangeInclusive, time::Duration};

use alloy_eips::BlockId;
use alloy_rpc_types_eth::{Filter, FilterBlockOption, Log};

use super::{Answer, Cost, Rpc, answer, blocks, error::Error, reading::Reading};
use crate::{env::now, log_index::Search};

/// The most logs in an answer, unless they are all in one block, and the most bytes of their data.
const MAX_LOGS: usize = 10_000;
const MAX_DATA: usize = 8 << 20;
/// The most addresses of a filter, and the most topics in each position.
const MAX_TERMS: usize = 1000;
/// The time after which a search stops at the next block.
const MAX_SEARCH: Duration = Duration::from_secs(5);

pub(super) fn check(filter: &Filter) -> Result<(), Error> {
    let mut terms = filter.topics.iter().map(|topic| topic.len()).chain([filter.address.len()]);
    match terms.any(|count| count > MAX_TERMS) {
        true => Err(Error::params(format_args!("exceed max addresses or topics: {MAX_TERMS}"))),
        false => Ok(()),
    }
}

/// Returns the matching logs of a block at which a search has stayed.
fn logs_in(reading: &Reading<'_>, filter: &Filter, search: &Search<'_>, number: u64) -> Vec<Log> {
    let header = blocks::sealed(reading, number);
    let header = header.filter(|header| filter.matches_bloom(header.logs_bloom));
    let mut logs = Vec::new();
    if let Some(header) = header.filter(|header| !header.logs_bloom.is_zero()) {
        for (index, executed) in search.transactions(number) {
            if executed.logs.iter().any(|log| filter.matches(log)) {
                let all = blocks::logs_of(&header, index, &executed).into_iter();
                logs.extend(all.filter(|log| filter.matches(&log.inner)));
            }
        }
    }
    logs
}

/// Returns the matching logs of as many whole blocks as the limits allow, at least one, and the
/// last block that was searched.
pub(super) fn search(
    reading: &Reading<'_>,
    filter: &Filter,
    range: RangeInclusive<u64>,
) -> (Vec<Log>, u64) {
    let mut found = Vec::new();
    if !reading.need(range.clone()) {
        return (found, *range.end());
    }
    let mut data = 0;
    let deadline = now() + MAX_SEARCH;
    let mut search = Search::new(reading.rows, &reading.head, filter, *range.end());
    let mut number = *range.start();
    while number <= *range.end() {
        if number > *range.start() && now() > deadline {
            return (found, number - 1);
        }
        let next = search.skip(number);
        if next > number {
            number = next;
            continue;
        }
        let mut logs = logs_in(reading, filter, &search, number);
        data += logs.iter().map(|log| log.inner.data.data.len()).sum::<usize>();
        if !found.is_empty() && (found.len() + logs.len() > MAX_LOGS || data > MAX_DATA) {
            return (found, number - 1);
        }
        found.append(&mut logs);
        number += 1;
    }
    (found, *range.end())
}

fn range(reading: &Reading<'_>, filter: &Filter) -> Result<RangeInclusive<u64>, Error> {
    let (from, to) = match filter.block_option {
        FilterBlockOption::AtBlockHash(hash) => {
            let number = reading.find(hash.into()).ok_or_else(|| Error::failed("unknown block"))?;
            return Ok(number..=number);
        }
        FilterBlockOption::Range { from_block, to_block } => (from_block, to_block),
    };
    let from = reading.resolve(from.unwrap_or_default());
    let to = reading.resolve(to.unwrap_or_default());
    // A short answer would make the client miss events.
    if from.max(to) > reading.head.number {
        return Err(Error::params("block range extends beyond current head block"));
    }
    if from > to {
        return Err(Error::params("invalid block range params"));
    }
    Ok(from..=to)
}

impl Rpc {
    pub(super) async fn logs(&self, filter: Filter) -> Answer {
        check(&filter)?;
        let last = filter.get_to_block().max(filter.get_from_block());
        let snapshot = self.snapshot_for(last.map(BlockId::number)).await?;
        self.read(&snapshot, Cost::Heavy, move |reading| {
            let range = range(reading, &filter)?;
            match search(reading, &filter, range.clone()) {
                (logs, through) if through == *range.end() => answer(logs),
                (_, through) => Err(Error::limit(format_args!(
                    "query returned more than {MAX_LOGS} results, or took too long. Try with this \
                     block range [{:#x}, {through:#x}].",
                    range.start()
                ))),
            }
        })
        .await
    }
}
