//! Keys that are written in several ways: `7`, `"7"` and `7.0` are one, but `"07"` is another.
//!
//! A key is the JSON of each of its fields, with a line break after it. Its windows are stored
//! under the spelling that opened them, which is the one that journals have.

use std::{borrow::Cow, cmp::min_by_key, collections::BTreeMap};

use minicbor::{Decode, Encode};

use crate::fold::plain_number;

/// Returns a text as JSON.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns a field's JSON with a number in its plain form, and without quotes around that.
fn plain_field(json: &str) -> Cow<'_, str> {
    let Some(text) = json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
        return plain_number(json);
    };
    let is_like_number = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'));
    if is_like_number || matches!(text, "true" | "false") { text.into() } else { json.into() }
}

/// Returns what all spellings of a key have in common, unless it has no others.
fn identity(key: &str) -> Option<String> {
    let fields = || key.lines().map(plain_field);
    let has_others = fields().any(|field| !field.starts_with('"'));
    has_others.then(|| fields().fold(String::new(), |all, field| all + &field + "\n"))
}

/// The spellings under which keys are stored, by their identities.
#[derive(Debug, Default)]
pub(super) struct StoredKeys(BTreeMap<String, String>);

impl StoredKeys {
    pub(super) fn insert(&mut self, key: &str) {
        self.0.extend(identity(key).map(|identity| (identity, key.to_owned())));
    }

    pub(super) fn remove(&mut self, key: &str) {
        if let Some(identity) = identity(key) {
            self.0.remove(&identity);
        }
    }

    /// Returns the spelling that is `open` or in this set, to which a new key is added.
    pub(super) fn resolve(&mut self, open: &Self, key: &str) -> String {
        let Some(identity) = identity(key) else { return key.to_owned() };
        match open.0.get(&identity) {
            Some(stored) => stored.clone(),
            None => self.0.entry(identity).or_insert_with(|| key.to_owned()).clone(),
        }
    }
}

/// How those of a span's events wrote its key that didn't write it as it is stored.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Spelling {
    #[n(0)] shortest: String,
    #[n(1)] events: u64,
}

fn shorter<'a>(one: &'a str, other: &'a str) -> &'a str {
    min_by_key(one, other, |key| (key.len(), *key))
}

impl Spelling {
    pub(super) fn of_one(key: &str) -> Self {
        Self { shortest: key.to_owned(), events: 1 }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.shortest = shorter(&self.shortest, &other.shortest).to_owned();
        self.events += other.events;
    }

    /// Returns the shortest spelling among all `events` of the span.
    pub(super) fn choose<'a>(&'a self, stored: &'a str, events: u64) -> &'a str {
        if self.events == events { &self.shortest } else { shorter(&self.shortest, stored) }
    }
}
