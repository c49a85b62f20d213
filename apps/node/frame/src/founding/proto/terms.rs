//! Settings in a form in which they can be compared, and their differences shown.

use std::collections::{BTreeMap, BTreeSet};

/// The most differences that are spelled out.
const MAX_SHOWN: usize = 4;
/// The most characters that are shown of a peer's text.
const MAX_TEXT: usize = 240;

/// Values by the name of their setting. Both are compared between releases, so they keep their
/// spelling.
pub type Terms = BTreeMap<String, String>;

pub(crate) fn shorten(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(MAX_TEXT).collect()
}

/// Describes how `there` differs from `here`, if it does.
pub(crate) fn difference(there: &Terms, here: &Terms) -> Option<String> {
    let keys = there.keys().chain(here.keys());
    let keys: BTreeSet<_> = keys.filter(|key| there.get(*key) != here.get(*key)).collect();
    let describe = |key: &&String| {
        let value = |terms: &Terms| shorten(terms.get(*key).map_or("none", String::as_str));
        format!("{} ({} there, {} here)", shorten(key), value(there), value(here))
    };
    let mut shown: Vec<_> = keys.iter().take(MAX_SHOWN).map(describe).collect();
    if keys.len() > MAX_SHOWN {
        shown.push(format!("and {} more", keys.len() - MAX_SHOWN));
    }
    (!shown.is_empty()).then(|| format!("other {}", shown.join(", ")))
}
