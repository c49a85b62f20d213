//! GoQuorum's settings, some of which change from a block on.
//!
//! With `isQuorum`, gas is free, unless `enableGasPriceBlock` or a transition's `gasPriceEnabled`
//! has ended that. `maxCodeSize`, `maxCodeSizeConfig` and a transition's `contractSizeLimit` give
//! the size of new contracts. `txnSizeLimit` is not kept, since a transaction may always have 128
//! KiB. The founder is told of later changes, which a vote can make when they are due.

use serde_json::value::RawValue;

use super::{
    Remarks,
    json::{self, Fields, plain},
};
use crate::decision::Decision;

/// The keys that only GoQuorum has. It takes a file without `isQuorum` for its own.
const OWN_KEYS: [&str; 5] =
    ["maxCodeSize", "maxCodeSizeConfig", "txnSizeLimit", "istanbul", "enableGasPriceBlock"];

fn number(value: &RawValue) -> Option<u64> {
    json::number(value).ok()
}

/// Reads a size of contracts, which is in KiB.
fn size(value: &RawValue) -> Option<Decision> {
    let size = Decision::ContractSize(number(value)?.checked_mul(1024)?);
    size.check().is_ok().then_some(size)
}

/// Reads a list of changes, each with its block. Besu's `transitions` are no list.
fn changes(list: &RawValue) -> Option<Vec<(u64, Fields<'_>)>> {
    let change = |object| {
        let mut fields = Fields::of(object).ok()?;
        Some((fields.take_if("block", number)?, fields))
    };
    plain::<Vec<&RawValue>>(list).ok()?.into_iter().map(change).collect()
}

/// Takes GoQuorum's keys out of a file's `config`, and returns what holds in block `next`. Later
/// changes are not kept.
pub(super) fn take(config: &mut Fields<'_>, next: u64, remarks: &mut Remarks) -> Vec<Decision> {
    let has_own_keys = OWN_KEYS.iter().any(|key| config.get(key).is_some())
        || config.get("transitions").and_then(changes).is_some();
    if !config.take_if("isQuorum", |value| plain(value).ok()).unwrap_or(has_own_keys) {
        return Vec::new();
    }
    let is_due = |value| number(value).filter(|block| *block <= next);
    let mut is_priced = config.take_if("enableGasPriceBlock", is_due).is_some();
    config.take_if("maxCodeSizeChangeBlock", is_due);
    let is_size_due = config.get("maxCodeSizeChangeBlock").is_none();
    let mut contract_size =
        config.take_if("maxCodeSize", |value| size(value).filter(|_| is_size_due));
    for (list, size_key) in [("maxCodeSizeConfig", "size"), ("transitions", "contractSizeLimit")] {
        let mut all = config.take_if(list, changes).unwrap_or_default();
        all.sort_by_key(|(block, _)| *block);
        for (block, mut change) in all {
            if block <= next {
                contract_size = change.take_if(size_key, size).or(contract_size);
                let priced = change.take_if("gasPriceEnabled", |value| plain(value).ok());
                is_priced = priced.unwrap_or(is_priced);
            }
            remarks.unkept.extend(change.unread(&format!("config.{list}[block {block}].")));
        }
    }
    (!is_priced).then_some(Decision::GasPrice(0)).into_iter().chain(contract_size).collect()
}
