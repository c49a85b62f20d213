//! Reading a document, either its current state with pending edits or a past version.
//!
//! Object ids may be untrusted; an unknown id yields [`ViewError::NotFound`]. Text positions are in
//! the document's [unit](TextUnit).
//!
//! *Cost*: on the current state, `get`, `conflicts` and `length` take O(log document), while
//! `keys`, `items`, `text`, `spans` and `content` traverse the object. On a past version, all of
//! them traverse the object.

use std::{collections::BTreeMap, sync::Arc};

use automerge::{
    Automerge, AutomergeError, ReadDoc,
    iter::{ListRangeItem, MapRangeItem},
    transaction::OwnedTransaction,
};

use super::{
    ChangeHash, Kind,
    anchor::{Anchor, Bias},
    body::{Body, Broken, Object, Values, guarded},
    content::{Content, Mark, Node, ObjId, OpRef, Prop, Scalar, Span, TextUnit, tagged},
};

/// An error reading from a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// No object has that id.
    #[error("object not found")]
    NotFound,
    /// The object is of another kind.
    #[error("wrong object type for this operation")]
    WrongType,
    /// See [`Broken`].
    #[error(transparent)]
    Broken(#[from] Broken),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    Document(&'a Automerge),
    Open(&'a OwnedTransaction),
}

/// Calls a method of `ReadDoc`, catching panics.
macro_rules! read {
    ($view:expr, $doc:ident => $call:expr) => {
        match $view.source() {
            Source::Document($doc) => guarded(|| $call),
            Source::Open($doc) => guarded(|| $call),
        }
    };
}
pub(super) use read;

/// Read access to a document.
#[derive(Clone, Debug)]
pub struct View<'a> {
    source: Source<'a>,
    body: &'a Body,
    at: Option<Vec<automerge::ChangeHash>>,
}

/// Converts an Automerge read error. The object's kind has already been checked.
fn wrong_type(_: AutomergeError) -> ViewError {
    ViewError::WrongType
}

impl<'a> View<'a> {
    pub(super) const fn new(
        source: Source<'a>,
        body: &'a Body,
        at: Option<Vec<automerge::ChangeHash>>,
    ) -> Self {
        Self { source, body, at }
    }

    pub(super) const fn source(&self) -> Source<'a> {
        self.source
    }

    pub(super) const fn body(&self) -> &'a Body {
        self.body
    }

    /// Returns the heads of a historical view, or `None` for the current state.
    pub(super) fn heads(&self) -> Option<&[automerge::ChangeHash]> {
        self.at.as_deref()
    }

    /// Returns the unit of text positions.
    pub const fn unit(&self) -> TextUnit {
        self.body.settings().unit
    }

    /// Returns the kind of an object. Deleted objects can still be read.
    pub fn kind(&self, object: ObjId) -> Result<Kind, ViewError> {
        if object == ObjId::Root {
            return Ok(Kind::Map);
        }
        let kind = read!(self, doc => doc.object_type(object.to_automerge()))?;
        kind.ok().and_then(Kind::of).ok_or(ViewError::NotFound)
    }

    fn check_kind(&self, object: ObjId, kinds: &[Kind]) -> Result<Kind, ViewError> {
        let kind = self.kind(object)?;
        if kinds.contains(&kind) { Ok(kind) } else { Err(ViewError::WrongType) }
    }

    /// Returns the value at a key or index, if any. Among concurrent values, all replicas pick the
    /// same winner.
    pub fn get(&self, object: ObjId, prop: impl Into<Prop>) -> Result<Option<Node>, ViewError> {
        Ok(self.winner(object, &prop.into())?.map(|(node, _)| node))
    }

    /// Like `get`, but also returns the value's operation.
    pub(super) fn winner(
        &self,
        object: ObjId,
        prop: &Prop,
    ) -> Result<Option<(Node, OpRef)>, ViewError> {
        if !self.is_in_bounds(object, prop)? {
            return Ok(None);
        }
        let (object, prop) = (object.to_automerge(), prop.to_automerge());
        let found = match self.heads() {
            None => read!(self, doc => doc.get(object, prop).map(|v| v.and_then(tagged)))?,
            Some(heads) => {
                read!(self, doc => doc.get_at(object, prop, heads).map(|v| v.and_then(tagged)))?
            }
        };
        found.map_err(wrong_type)
    }

    /// Checks that `prop` suits the object's kind, and returns whether it is in bounds.
    fn is_in_bounds(&self, object: ObjId, prop: &Prop) -> Result<bool, ViewError> {
        match (self.kind(object)?, prop) {
            (Kind::Map, Prop::Key(_)) => Ok(true),
            (Kind::List | Kind::Text, Prop::Index(index)) => Ok(*index < self.length(object)?),
            _ => Err(ViewError::WrongType),
        }
    }

    /// Returns all concurrent values that haven't been overwritten, sorted by operation. The last
    /// is the one that [`get`](Self::get) returns. A write overwrites them all.
    pub fn conflicts(
        &self,
        object: ObjId,
        prop: impl Into<Prop>,
    ) -> Result<Vec<(Node, OpRef)>, ViewError> {
        let prop = prop.into();
        if !self.is_in_bounds(object, &prop)? {
            return Ok(Vec::new());
        }
        let (object, prop) = (object.to_automerge(), prop.to_automerge());
        let all = |values: Vec<_>| values.into_iter().filter_map(tagged).collect();
        let found = match self.heads() {
            None => read!(self, doc => doc.get_all(object, prop).map(all))?,
            Some(heads) => read!(self, doc => doc.get_all_at(object, prop, heads).map(all))?,
        };
        found.map_err(wrong_type)
    }

    /// Returns the keys of a map in ascending order.
    pub fn keys(&self, map: ObjId) -> Result<Vec<String>, ViewError> {
        self.check_kind(map, &[Kind::Map])?;
        let map = map.to_automerge();
        let mut keys: Vec<String> = match self.heads() {
            None => read!(self, doc => doc.keys(map).collect())?,
            Some(heads) => read!(self, doc => doc.keys_at(map, heads).collect())?,
        };
        keys.sort_unstable();
        Ok(keys)
    }

    /// Returns the keys of a map in ascending order, with their values.
    pub(super) fn entries(&self, map: ObjId) -> Result<Vec<(String, Node)>, ViewError> {
        let mut entries = Vec::new();
        for key in self.keys(map)? {
            entries.extend(self.get(map, key.as_str())?.map(|node| (key, node)));
        }
        Ok(entries)
    }

    /// Returns what an object holds. For the current state, that is cached until it is written.
    pub(super) fn object(&self, object: ObjId) -> Result<Arc<Object>, ViewError> {
        match self.at {
            None => self.body.cache().objects.get_or_load(object, || self.load(object)),
            Some(_) => self.load(object).map(Arc::new),
        }
    }

    fn load(&self, object: ObjId) -> Result<Object, ViewError> {
        let id = object.to_automerge();
        let values = |prop: Prop, winner: Option<(Node, OpRef)>| -> Result<Values, ViewError> {
            winner.map_or_else(|| self.conflicts(object, prop), |winner| Ok(vec![winner]))
        };
        match self.kind(object)? {
            Kind::Text => self.text(object).map(Object::Text),
            Kind::List => {
                let sole = |it: ListRangeItem<'_>| (!it.conflict).then(|| item(it)).flatten();
                let items: Vec<_> = match self.heads() {
                    None => read!(self, doc => doc.list_range(id, ..).map(sole).collect())?,
                    Some(at) => {
                        read!(self, doc => doc.list_range_at(id, .., at).map(sole).collect())?
                    }
                };
                let items = items.into_iter().enumerate();
                let items = items.map(|(index, winner)| values(index.into(), winner));
                items.collect::<Result<_, _>>().map(Object::List)
            }
            Kind::Map => {
                let sole = |it: MapRangeItem<'_>| {
                    let winner = tagged((it.value.clone().into_value(), it.id()));
                    (it.key.to_string(), winner.filter(|_| !it.conflict))
                };
                let entries: Vec<_> = match self.heads() {
                    None => read!(self, doc => doc.map_range(id, ..).map(sole).collect())?,
                    Some(at) => {
                        read!(self, doc => doc.map_range_at(id, .., at).map(sole).collect())?
                    }
                };
                let entry = |(key, winner): (String, _)| {
                    values(key.as_str().into(), winner).map(|values| (key, values))
                };
                entries.into_iter().map(entry).collect::<Result<_, _>>().map(Object::Map)
            }
        }
    }

    /// Returns the elements of a list in order.
    pub fn items(&self, list: ObjId) -> Result<Vec<Node>, ViewError> {
        Ok(self.tagged_items(list)?.into_iter().map(|(node, _)| node).collect())
    }

    pub(super) fn tagged_items(&self, list: ObjId) -> Result<Vec<(Node, OpRef)>, ViewError> {
        self.check_kind(list, &[Kind::List])?;
        let list = list.to_automerge();
        Ok(match self.heads() {
            None => read!(self, doc => doc.list_range(list, ..).filter_map(item).collect())?,
            Some(heads) => {
                read!(self, doc => doc.list_range_at(list, .., heads).filter_map(item).collect())?
            }
        })
    }

    /// Returns the number of keys, elements or text units in an object.
    pub fn length(&self, object: ObjId) -> Result<usize, ViewError> {
        let kind = self.kind(object)?;
        let object = object.to_automerge();
        Ok(match (kind, self.heads()) {
            (Kind::Map, None) => read!(self, doc => doc.keys(object).count())?,
            (Kind::Map, Some(heads)) => read!(self, doc => doc.keys_at(object, heads).count())?,
            (_, None) => read!(self, doc => doc.length(object))?,
            (_, Some(heads)) => read!(self, doc => doc.length_at(object, heads))?,
        })
    }

    /// Returns a text as a string, with a [`PLACEHOLDER`](super::content::PLACEHOLDER) per block.
    pub fn text(&self, text: ObjId) -> Result<String, ViewError> {
        self.check_kind(text, &[Kind::Text])?;
        let text = text.to_automerge();
        let found = match self.heads() {
            None => read!(self, doc => doc.text(text))?,
            Some(heads) => read!(self, doc => doc.text_at(text, heads))?,
        };
        found.map_err(wrong_type)
    }

    /// Returns a text as spans: runs of characters with the same marks, and blocks.
    pub fn spans(&self, text: ObjId) -> Result<Vec<Span>, ViewError> {
        self.check_kind(text, &[Kind::Text])?;
        let text = text.to_automerge();
        let found = match self.heads() {
            None => read!(self, doc => doc.spans(text).map(|s| s.map(Span::of).collect()))?,
            Some(heads) => {
                read!(self, doc => doc.spans_at(text, heads).map(|s| s.map(Span::of).collect()))?
            }
        };
        found.map_err(wrong_type)
    }

    /// Returns the marks of a text, ordered by name and then by position.
    pub fn marks(&self, text: ObjId) -> Result<Vec<Mark>, ViewError> {
        self.check_kind(text, &[Kind::Text])?;
        let text = text.to_automerge();
        let found = match self.heads() {
            None => read!(self, doc => doc.marks(text))?,
            Some(heads) => read!(self, doc => doc.marks_at(text, heads))?,
        };
        Ok(found.map_err(wrong_type)?.iter().map(Mark::of).collect())
    }

    /// Whether the document ever had a mark. If so, every text edit scans its text for marks, which
    /// makes many small edits to a long text slow.
    pub fn has_marks(&self) -> bool {
        self.body.index().has_marks() || self.body.pending_ref().usage().marks > 0
    }

    /// Returns the names and values of the marks that cover an entire range of a text.
    pub(super) fn marks_over(
        &self,
        text: ObjId,
        start: usize,
        end: usize,
    ) -> Result<BTreeMap<String, Scalar>, ViewError> {
        let over = self.marks(text)?.into_iter();
        let over = over.filter(|mark| mark.start <= start && end <= mark.end);
        Ok(over.map(|mark| (mark.name, mark.value)).collect())
    }

    /// Returns an object's entire content.
    pub fn content(&self, object: ObjId) -> Result<Content, ViewError> {
        self.kind(object)?;
        let object = object.to_automerge();
        let found = read!(self, doc => ReadDoc::hydrate(doc, &object, self.heads()))?;
        found.map(|value| Content::of(&value)).map_err(|_| ViewError::NotFound)
    }

    /// Returns a scalar, or an object's entire content.
    pub(super) fn content_of(&self, node: Node) -> Result<Content, ViewError> {
        match node {
            Node::Scalar(value) => Ok(Content::Scalar(value)),
            Node::Object(_, object) => self.content(object),
        }
    }

    /// Returns the change that set the value at a key or index; `None` if absent or pending.
    pub fn blame(
        &self,
        object: ObjId,
        prop: impl Into<Prop>,
    ) -> Result<Option<ChangeHash>, ViewError> {
        let Some((_, op)) = self.winner(object, &prop.into())? else { return Ok(None) };
        self.change_of(op)
    }

    /// Returns the change that contains an operation; `None` if it is pending.
    pub(super) fn change_of(&self, op: OpRef) -> Result<Option<ChangeHash>, ViewError> {
        if op.actor == self.body.settings().actor && self.body.pending_ref().contains(op.counter) {
            return Ok(None);
        }
        let hash = match self.source {
            Source::Document(doc) => guarded(|| doc.hash_for_opid(&op.to_automerge())),
            Source::Open(doc) => guarded(|| doc.hash_for_opid(&op.to_automerge())),
        };
        Ok(hash?.map(|hash| ChangeHash(hash.0)))
    }

    /// Returns the encoding of an applied change.
    pub(super) fn change_bytes(&self, hash: ChangeHash) -> Result<Vec<u8>, ViewError> {
        let change = read!(self, doc => doc.get_change_by_hash(&automerge::ChangeHash(hash.0)))?;
        Ok(change.ok_or(ViewError::NotFound)?.raw_bytes().to_vec())
    }

    /// Creates an anchor at an index, which then follows the surrounding content. Returns `None` if
    /// the index is past the end or the view is historical.
    pub fn anchor(
        &self,
        object: ObjId,
        index: usize,
        bias: Bias,
    ) -> Result<Option<Anchor>, ViewError> {
        self.check_kind(object, &[Kind::List, Kind::Text])?;
        let length = self.length(object)?;
        if index > length || self.at.is_some() {
            return Ok(None);
        }
        // An anchor attaches to the next or previous element, if there is one.
        let beside = match bias {
            Bias::After => Some(index).filter(|index| *index < length),
            Bias::Before => index.checked_sub(1),
        };
        let Some(beside) = beside else { return Ok(Some(Anchor::at_end(object, bias))) };
        let Some((_, op)) = self.winner(object, &Prop::Index(beside))? else { return Ok(None) };
        let element = self.body.element(object, op);
        Ok(element.map(|element| Anchor::on(object, element, bias)))
    }

    /// Returns the ids of a list's elements, or of a text's characters and blocks, in order. Ids
    /// and their relative order are the same in every version, so an edit computed against an older
    /// version can be applied to this one.
    pub fn elements(&self, object: ObjId) -> Result<Vec<OpRef>, ViewError> {
        self.check_kind(object, &[Kind::List, Kind::Text])?;
        let id = object.to_automerge();
        let ops: Vec<Option<OpRef>> = match self.heads() {
            None => {
                read!(self, doc => doc.list_range(id, ..).map(|e| OpRef::of(&e.id())).collect())?
            }
            Some(heads) => read!(self, doc => {
                doc.list_range_at(id, .., heads).map(|e| OpRef::of(&e.id())).collect()
            })?,
        };
        // Automerge also lists marks, which aren't elements.
        Ok(ops.into_iter().filter_map(|op| self.body.element(object, op?)).collect())
    }

    /// Returns an anchor's current index, or `None` if it refers to nothing in this document or the
    /// view is historical. The anchor may be untrusted.
    pub fn position(&self, anchor: &Anchor) -> Result<Option<usize>, ViewError> {
        let object = anchor.object();
        if self.at.is_some() || !matches!(self.kind(object), Ok(Kind::List | Kind::Text)) {
            return Ok(None);
        }
        let Some(element) = anchor.element() else {
            let end = if anchor.bias() == Bias::After { self.length(object)? } else { 0 };
            return Ok(Some(end));
        };
        let Some((index, is_visible)) = self.locate(object, element)? else { return Ok(None) };
        // The position is after the element if the anchor follows it and it is still visible.
        // Otherwise it is the element's own index.
        let is_after = anchor.bias() == Bias::Before && is_visible;
        Ok(Some(if is_after { index + self.width(object, index)? } else { index }))
    }

    /// Returns the width in units of the element at an index; 1 in lists.
    pub(super) fn width(&self, object: ObjId, index: usize) -> Result<usize, ViewError> {
        match (self.kind(object)?, self.winner(object, &Prop::Index(index))?) {
            (Kind::Text, Some((Node::Scalar(Scalar::Str(text)), _))) => {
                Ok(self.unit().of_str(&text))
            }
            _ => Ok(1),
        }
    }

    /// Returns the index where an element is, or would be if it weren't deleted, and whether it is
    /// visible. Returns `None` if the element doesn't belong to this object, a case in which
    /// Automerge would panic.
    pub(super) fn locate(
        &self,
        object: ObjId,
        element: OpRef,
    ) -> Result<Option<(usize, bool)>, ViewError> {
        if self.body.element(object, element).is_none() {
            return Ok(None);
        }
        let Some(cursor) = element.to_cursor() else { return Ok(None) };
        let id = object.to_automerge();
        let found = read!(self, doc => doc.get_cursor_position(&id, &cursor, None))?;
        let Ok(index) = found else { return Ok(None) };
        let is_visible = match self.winner(object, &Prop::Index(index))? {
            Some((_, op)) => self.body.element(object, op) == self.body.element(object, element),
            None => false,
        };
        Ok(Some((index, is_visible)))
    }

    /// Whether an index is at the start of a character, block or element, or at the end.
    pub(super) fn is_boundary(&self, object: ObjId, index: usize) -> Result<bool, ViewError> {
        let length = self.length(object)?;
        if index == 0 || index >= length {
            return Ok(index <= length);
        }
        let id = object.to_automerge();
        let start = read!(self, doc => {
            let cursor = doc.get_cursor(&id, index, None)?;
            doc.get_cursor_position(&id, &cursor, None)
        })?;
        Ok(start.is_ok_and(|start| start == index))
    }

    /// Returns the path from the root to an object, also if that is deleted or lost a conflict.
    pub(super) fn ancestry(&self, object: ObjId) -> Result<Vec<(ObjId, Prop)>, ViewError> {
        self.kind(object)?;
        let path = read!(self, doc => doc.parents(object.to_automerge()).map(|all| all.path()))?;
        let steps = path.map_err(|_| ViewError::NotFound)?.into_iter();
        let steps = steps.map(|(object, prop)| Some((ObjId::of(&object)?, Prop::of(prop))));
        steps.collect::<Option<_>>().ok_or(ViewError::NotFound)
    }

    /// Returns the path from the root to an object, or `None` if the object isn't visible.
    pub(super) fn path(&self, object: ObjId) -> Result<Option<Vec<(ObjId, Prop)>>, ViewError> {
        let path = read!(self, doc => {
            let parents = doc.parents(object.to_automerge()).ok()?;
            parents.visible_path()
        })?;
        Ok(path.and_then(|path| {
            let steps = path.into_iter();
            steps.map(|(object, prop)| Some((ObjId::of(&object)?, Prop::of(prop)))).collect()
        }))
    }
}

fn item(item: ListRangeItem<'_>) -> Option<(Node, OpRef)> {
    tagged((item.value.clone().into_value(), item.id()))
}
