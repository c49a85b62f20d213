//! Values that probably don't mean what their writer thinks. They are not refused, since a node
//! must start with the settings of an earlier release.

use super::{Sources, values};
use crate::typed;

/// Limits on bytes, and what 0 does.
const SIZES: &[(&str, &str)] = &[
    ("network.max_memory", "rejects every connection"),
    ("blobs.quota", "leaves no room for blobs"),
    ("attachments.quota", "leaves no room for files"),
    ("attachments.space_quota", "leaves no room for files"),
    ("attachments.person_quota", "leaves no room for files"),
    ("keeper.space_quota", "leaves no room for entries"),
    ("cdn.memory", "leaves no memory for the cache"),
    ("cdn.disk", "leaves no disk space for the cache"),
];

/// Limits on numbers, and what 0 does.
const COUNTS: &[(&str, &str)] = &[
    ("network.target_peers", "looks for no peers"),
    ("network.max_connections", "rejects every connection"),
];

/// Times that may be months long, and what 0 does if that is a surprise.
const TIMES: &[(&str, Option<&str>)] = &[
    ("access.clock_skew", Some("allows no difference between clocks")),
    ("evm.keep_state", Some("deletes past state as early as possible")),
    ("evm.keep_blocks", Some("deletes blocks as early as possible")),
    ("cdn.hsts", None),
    ("edge.linger", None),
    ("edge.drain_timeout", Some("cuts off the requests in flight")),
];

impl Sources {
    /// Returns a warning for each doubtful value, with the place where it was set.
    pub fn warnings(&self) -> Vec<String> {
        let warn = |key: &str| {
            let text = values::spelling(&self.figment.find_value(key).ok()?);
            Some(self.invalid(key, doubt(key, typed::trim(&text))?).to_string())
        };
        self.keys().into_iter().filter_map(warn).collect()
    }
}

fn doubt(key: &str, text: &str) -> Option<String> {
    let zero = |effect| format!("0 doesn't lift the limit, but {effect}; unset it for the default");
    if let Some((_, effect)) = TIMES.iter().find(|(name, _)| *name == key) {
        if typed::has_bare_months(text) {
            return Some(format!("{text} is read as months; write `months`, or `m` for minutes"));
        }
        return effect.filter(|_| typed::duration(text).is_ok_and(|time| time.is_zero())).map(zero);
    }
    if SIZES.iter().any(|(name, _)| *name == key) && typed::lacks_unit(text) {
        return Some(format!("{text} is read as bytes; add a unit, as in {text}MiB"));
    }
    let (_, effect) = SIZES.iter().chain(COUNTS).find(|(name, _)| *name == key)?;
    (typed::size(text) == Ok(0)).then(|| zero(effect))
}
