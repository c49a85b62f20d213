//! Finding what people wrote and a merge hides.
//!
//! Concurrent values of one key aren't among that: one wins, and the others stay its
//! [conflicts](View::conflicts). Nor is what somebody deleted who had seen it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::{
    Kind,
    body::Values,
    content::{Content, Node, ObjId, Prop, Scalar},
    edit::{Edit, EditError},
    typed::{RANK, choose, path_text},
    view::{View, ViewError},
};

/// Content that somebody wrote, and that a merge hides.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HiddenEdit {
    /// Where the content is or was: keys and stored indices, separated by slashes.
    pub path: String,
    /// Why it isn't shown.
    pub cause: HiddenCause,
    /// The whole hidden value.
    pub content: Content,
    target: Target,
}

/// The most characters of the content that are displayed.
const MAX_EXCERPT: usize = 80;

/// Says what is hidden and why, with an excerpt.
impl fmt::Display for HiddenEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut texts = Vec::new();
        self.content.collect_texts(&mut texts);
        let all = texts.join(", ");
        let excerpt: String = all.chars().take(MAX_EXCERPT).collect();
        let cut = if excerpt.len() < all.len() { "…" } else { "" };
        let cause = match self.cause {
            HiddenCause::CreatedTwice => "was created twice",
            HiddenCause::Removed => "was edited while it was removed",
        };
        write!(f, "{:?} {cause}, and held {excerpt:?}{cut}", self.path)
    }
}

/// Why content is hidden.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HiddenCause {
    /// Two writers each created a value there, and the two can't be joined.
    CreatedTwice,
    /// One writer edited it, while another deleted, replaced or moved it.
    Removed,
}

/// What [discarding](Edit::discard) changes.
#[derive(Clone, Debug, PartialEq)]
enum Target {
    Object(ObjId),
    /// A key of a map whose twin's value is shown.
    Key(ObjId, String),
    /// A counter that is a conflict of the shown value.
    Counter(ObjId, Prop),
}

impl Content {
    /// Whether nobody can have written anything into it. Recursion is bounded by the nesting limit.
    fn is_blank(&self) -> bool {
        match self {
            Self::Scalar(value) => value.is_blank(),
            Self::Map(map) => map.values().all(Self::is_blank),
            Self::List(items) => items.is_empty(),
            Self::Text(text) => text.is_empty(),
        }
    }

    /// Collects the texts and numbers, without the ranks of movable items.
    fn collect_texts(&self, texts: &mut Vec<String>) {
        match self {
            _ if self.is_blank() => {}
            Self::Text(text) | Self::Scalar(Scalar::Str(text)) => texts.push(text.clone()),
            Self::Scalar(Scalar::Int(number) | Scalar::Counter(number)) => {
                texts.push(number.to_string());
            }
            Self::Scalar(Scalar::Uint(number)) => texts.push(number.to_string()),
            Self::Scalar(Scalar::F64(number)) => texts.push(number.to_string()),
            Self::Scalar(_) => {}
            Self::List(items) => items.iter().for_each(|item| item.collect_texts(texts)),
            Self::Map(map) => {
                let fields = map.iter().filter(|(key, _)| *key != RANK);
                fields.for_each(|(_, value)| value.collect_texts(texts));
            }
        }
    }
}

/// The objects that a type has read, each with the twins that it shows as part of it.
pub(super) type Joined = BTreeMap<ObjId, Vec<ObjId>>;

struct Search<'a> {
    view: &'a View<'a>,
    /// `None` for a reader of everything, who joins nothing.
    joined: Option<&'a Joined>,
    found: Vec<HiddenEdit>,
}

impl View<'_> {
    /// Returns the edits that are hidden from a reader. Of the objects that a type doesn't read,
    /// such as a later version's, none counts as created twice: that version may join them.
    pub(super) fn hidden_beside(
        &self,
        joined: Option<&Joined>,
    ) -> Result<Vec<HiddenEdit>, ViewError> {
        let mut search = Search { view: self, joined, found: Vec::new() };
        search.visit(ObjId::Root)?;
        let removed = if self.heads().is_none() { self.body().removed_unseen() } else { [].into() };
        // A change that is accepted may not be applied yet.
        for object in removed.into_iter().filter(|object| self.is_removed(*object)) {
            let place = self.ancestry(object)?;
            let content = self.content(object)?;
            search.add(&place, HiddenCause::Removed, content, Target::Object(object));
        }
        Ok(search.found)
    }

    fn is_removed(&self, object: ObjId) -> bool {
        let place = self.ancestry(object).ok().and_then(|mut steps| steps.pop());
        let values = place.and_then(|(parent, prop)| self.conflicts(parent, prop).ok());
        values.is_some_and(|values| values.iter().all(|(node, _)| node.object() != Some(object)))
    }

    /// Returns what people wrote and [`content`](Self::content) doesn't show, because of a merge.
    /// [`hidden_from`](Self::hidden_from) says that for a type, which joins more.
    ///
    /// # Errors
    /// The document can't be read.
    pub fn hidden_edits(&self) -> Result<Vec<HiddenEdit>, ViewError> {
        self.hidden_beside(None)
    }
}

impl<'a> Search<'a> {
    /// Returns the twins that are shown with an object, or `None` if the reader skips it.
    fn twins_of(&self, object: ObjId) -> Option<&'a [ObjId]> {
        self.joined.map_or(Some(&[]), |joined| joined.get(&object).map(Vec::as_slice))
    }

    fn add(&mut self, place: &[(ObjId, Prop)], cause: HiddenCause, content: Content, at: Target) {
        if !content.is_blank() {
            self.found.push(HiddenEdit { path: path_text(place), cause, content, target: at });
        }
    }

    /// Searches a shown object and its twins. Recursion is bounded by the nesting limit.
    fn visit(&mut self, winner: ObjId) -> Result<(), ViewError> {
        let others = self.twins_of(winner).unwrap_or_default();
        let all = others.iter().copied().chain([winner]).map(|id| Ok((id, self.view.object(id)?)));
        let all: Vec<_> = all.collect::<Result<_, ViewError>>()?;
        let keys = all.iter().flat_map(|(_, object)| object.entries()).map(|(key, _)| key);
        for key in keys.collect::<BTreeSet<_>>() {
            let holders = all.iter().filter_map(|(id, object)| Some((*id, object.at_key(key)?)));
            self.visit_place(&holders.collect::<Vec<_>>(), || key.as_str().into())?;
        }
        for (id, object) in &all {
            for (index, values) in object.items().iter().enumerate() {
                self.visit_place(&[(*id, values)], || index.into())?;
            }
        }
        Ok(())
    }

    fn visit_place(
        &mut self,
        holders: &[(ObjId, &Values)],
        prop: impl Fn() -> Prop,
    ) -> Result<(), ViewError> {
        let Some((shown_in, (shown, shown_op))) = choose(holders.iter().copied()) else {
            return Ok(());
        };
        let Some(twins) = shown.object().map_or(Some(&[][..]), |object| self.twins_of(object))
        else {
            return Ok(());
        };
        for (holder, values) in holders {
            for (node, op) in values.iter().filter(|(_, op)| op != shown_op) {
                let is_counter = matches!(node, Node::Scalar(Scalar::Counter(_)));
                let is_winner = values.last().is_some_and(|(_, last)| last == op);
                let target = match (node, prop()) {
                    (Node::Object(_, object), _) if twins.contains(object) => continue,
                    (Node::Object(_, object), _) => Target::Object(*object),
                    (_, Prop::Key(key)) if *holder != shown_in && is_winner => {
                        Target::Key(*holder, key)
                    }
                    (_, prop) if is_counter => Target::Counter(*holder, prop),
                    _ => continue,
                };
                let content = self.view.content_of(node.clone())?;
                if is_counter || content != self.view.content_of(shown.clone())? {
                    let mut place = self.view.ancestry(*holder)?;
                    place.push((*holder, prop()));
                    self.add(&place, HiddenCause::CreatedTwice, content, target);
                }
            }
        }
        shown.object().map_or(Ok(()), |object| self.visit(object))
    }
}

impl Edit<'_> {
    /// Empties hidden content, which ends its report on all replicas. Copy what you want of it
    /// first. It stays in the history.
    ///
    /// # Errors
    /// The content is of another document, or too large for one edit.
    pub fn discard(&mut self, hidden: &HiddenEdit) -> Result<(), EditError> {
        match &hidden.target {
            Target::Key(map, key) => self.delete(*map, key.as_str()),
            Target::Counter(object, prop) => match self.view()?.get(*object, prop.clone())? {
                Some(shown) => {
                    let content = self.view()?.content_of(shown)?;
                    // Automerge writes nothing for the value that a place has.
                    self.put(*object, prop.clone(), Scalar::Null)?;
                    self.put_content(*object, prop.clone(), &content).map(drop)
                }
                None => Ok(()),
            },
            Target::Object(object) => self.empty(*object),
        }
    }

    fn empty(&mut self, object: ObjId) -> Result<(), EditError> {
        let length = self.view()?.length(object)?;
        match self.view()?.kind(object)? {
            Kind::Text => self.splice_text(object, 0, length, ""),
            Kind::List => (0..length).rev().try_for_each(|index| self.delete(object, index)),
            Kind::Map => {
                let keys = self.view()?.keys(object)?;
                keys.into_iter().try_for_each(|key| self.delete(object, key))
            }
        }
    }
}
