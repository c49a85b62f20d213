//! Telling two versions of one template from two unrelated templates.

use std::collections::{BTreeMap, VecDeque};

use crate::documents::proto::{
    ChangeHash,
    body::{Body, Settings},
    content::{Content, ObjId, TextUnit},
    template::{ACTOR, Template},
    weight::DEFAULT_LIMIT,
};

/// Maximum number of earlier versions that are tried for a hash, and of their bytes in all.
const MAX_GUESSES: usize = 256;
const MAX_GUESSED_BYTES: usize = 256 << 10;

type Values = BTreeMap<String, Content>;

impl Template {
    /// Whether both templates have root fields, and one has all of the other's.
    pub(crate) fn is_version_of(&self, other: &Self) -> bool {
        let Some((own, other)) = self.values().zip(other.values()) else { return false };
        let is_within = |part: &Values, all: &Values| part.keys().all(|key| all.contains_key(key));
        is_within(&own, &other) || is_within(&other, &own)
    }

    /// Whether leaving out some fields, at any depth, yields the template with this hash. Tries the
    /// smallest omissions first, and may give up.
    pub(crate) fn extends(&self, hash: &ChangeHash) -> bool {
        let Some((_, change)) = self.change() else { return false };
        let limit = MAX_GUESSES.min(MAX_GUESSED_BYTES / change.len());
        let mut tried = Vec::new();
        let mut queue = VecDeque::from_iter(self.values());
        while let Some(values) = queue.pop_front() {
            for fewer in without_one(&values) {
                if tried.len() >= limit {
                    return false;
                }
                let content = Content::Map(fewer.clone());
                if tried.contains(&content) {
                    continue;
                }
                let guess = Self::new(|edit| edit.fill(ObjId::Root, &content)).unwrap_or_default();
                if guess.change().is_some_and(|(guessed, _)| guessed == hash) {
                    return true;
                }
                tried.push(content);
                queue.push_back(fewer);
            }
        }
        false
    }

    /// Returns the initial content, or `None` for the empty template.
    fn values(&self) -> Option<Values> {
        let settings = Settings { actor: ACTOR, unit: TextUnit::default(), limit: DEFAULT_LIMIT };
        let mut body = Body::new(settings);
        body.take(self.change()?.1, &ACTOR, |_| true).ok()?;
        body.apply().ok()?;
        let Content::Map(values) = body.view().ok()?.content(ObjId::Root).ok()? else {
            return None;
        };
        Some(values)
    }
}

/// Iterates over the maps that lack one field of this one, at any depth.
fn without_one(values: &Values) -> Box<dyn Iterator<Item = Values> + '_> {
    Box::new(values.iter().flat_map(move |(key, value)| {
        let inner = if let Content::Map(inner) = value { Some(without_one(inner)) } else { None };
        let replacements = [None].into_iter().chain(inner.into_iter().flatten().map(Some));
        replacements.map(move |replacement| {
            let mut fewer = values.clone();
            fewer.remove(key);
            fewer.extend(replacement.map(|inner| (key.clone(), Content::Map(inner))));
            fewer
        })
    }))
}
