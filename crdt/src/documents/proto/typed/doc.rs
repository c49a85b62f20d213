//! An adapter that lets autosurgeon read from Automerge and write through an [`Edit`].
//!
//! The adapter records errors itself, since autosurgeon's error types can only wrap Automerge's.
//!
//! It shows [`Defaults`] in place of absent fields. A write that would modify one isn't performed
//! but [traced](Trace::modified), so that the caller can create the field and write again.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeBounds,
};

use automerge::{
    self as am, AutomergeError, ROOT, ReadDoc as _,
    iter::{ListRange, MapRange},
};

use super::defaults::Defaults;
use crate::documents::proto::{
    Kind,
    body::{Broken, guarded},
    content::{Content, Node, ObjId, Prop, Scalar},
    edit::{Edit, EditError},
    migration::Slot,
    typed::ShapeError,
    view::{Source, View},
};

/// A [`View`] or an [`Edit`].
pub(super) struct Doc<D> {
    pub(super) inner: D,
    /// The location read last, which is where a type mismatch is reported.
    pub(super) last_read: RefCell<Option<(am::ObjId, am::Prop)>>,
    /// An error that autosurgeon's error types can't represent.
    pub(super) error: RefCell<Option<EditError>>,
    pub(super) defaults: Option<Defaults>,
    /// The version to report instead of the current one.
    pub(super) version: Option<Vec<am::ChangeHash>>,
    /// The absent field whose default was read last. autosurgeon works depth first, so any object
    /// of a default that it writes to belongs to this field.
    last_default: RefCell<Option<Slot>>,
    trace: Option<RefCell<Trace>>,
}

/// What autosurgeon did with a document.
#[derive(Default)]
pub(super) struct Trace {
    /// The keys that it looked up in each map.
    pub(super) keys: BTreeMap<ObjId, BTreeSet<String>>,
    /// The maps whose keys it listed, which it never does for a struct.
    pub(super) open_maps: BTreeSet<ObjId>,
    /// The keys that had neither a value nor a default.
    pub(super) absent: BTreeSet<Slot>,
    /// The absent fields whose defaults it tried to modify.
    pub(super) modified: BTreeSet<Slot>,
}

impl<D> Doc<D> {
    pub(super) const fn new(inner: D) -> Self {
        Self {
            inner,
            last_read: RefCell::new(None),
            error: RefCell::new(None),
            defaults: None,
            version: None,
            last_default: RefCell::new(None),
            trace: None,
        }
    }

    pub(super) fn traced(self) -> Self {
        Self { trace: Some(RefCell::default()), ..self }
    }

    pub(super) fn into_trace(self) -> Trace {
        self.trace.unwrap_or_default().into_inner()
    }

    fn note<T>(&self, note: impl FnOnce(&mut Trace) -> T) {
        if let Some(trace) = &self.trace {
            note(&mut trace.borrow_mut());
        }
    }

    /// Returns the defaults, if an object is part of them.
    fn defaults_with(&self, object: &am::ObjId) -> Option<&Defaults> {
        self.defaults.as_ref().filter(|_| Defaults::holds(object))
    }

    /// Returns the defaults and a location in them, if they stand in for this location.
    fn default_at(&self, id: &am::ObjId, prop: &Prop) -> Option<(&Defaults, ObjId, Prop)> {
        let defaults = self.defaults.as_ref()?;
        let object = ObjId::of(id)?;
        if Defaults::holds(id) {
            return Some((defaults, object, prop.clone()));
        }
        let Prop::Key(key) = prop else { return None };
        let slot = (object, key.clone());
        let key = defaults.key(&slot)?;
        self.last_default.replace(Some(slot));
        Some((defaults, ObjId::Root, key.into()))
    }

    fn modify_default(&self) {
        self.note(|trace| trace.modified.extend(self.last_default.borrow().clone()));
    }

    /// Whether a write to an object must be skipped, because it modifies a default.
    fn skips(&self, object: &am::ObjId) -> bool {
        let is_default = self.defaults_with(object).is_some();
        if is_default {
            self.modify_default();
        }
        is_default
    }

    /// Whether setting a value must be skipped, because it equals or modifies a default.
    fn skips_put(&self, id: &am::ObjId, prop: &Prop, value: impl FnOnce() -> Content) -> bool {
        let Some((defaults, object, prop)) = self.default_at(id, prop) else { return false };
        let view = defaults.body.view().ok();
        let default = view.and_then(|view| view.content_of(view.get(object, prop).ok()??).ok());
        let value = value();
        if default.as_ref() == Some(&value) {
            return true;
        }
        if matches!(value, Content::Scalar(Scalar::Counter(_))) {
            self.modify_default();
            return true;
        }
        // Any other value replaces a whole field, which needn't be created for that.
        self.skips(id)
    }
}

/// A source of document state.
pub(super) trait Readable {
    fn source(&self) -> Result<(Source<'_>, Option<&[am::ChangeHash]>), Broken>;

    /// Returns an identifier of the current state that changes with every edit.
    fn version(&self) -> Vec<am::ChangeHash>;
}

impl Readable for &View<'_> {
    fn source(&self) -> Result<(Source<'_>, Option<&[am::ChangeHash]>), Broken> {
        Ok((View::source(self), self.heads()))
    }

    fn version(&self) -> Vec<am::ChangeHash> {
        self.heads().map_or_else(|| self.body().version(), <[_]>::to_vec)
    }
}

impl Readable for &mut Edit<'_> {
    fn source(&self) -> Result<(Source<'_>, Option<&[am::ChangeHash]>), Broken> {
        Ok((self.body().source()?, None))
    }

    fn version(&self) -> Vec<am::ChangeHash> {
        self.body().version()
    }
}

/// Calls a method of `ReadDoc`, or its `_at` variant for a past version.
macro_rules! read {
    ($doc:expr, $object:expr, $source:ident => $now:expr, $heads:ident => $then:expr) => {{
        let source = match $doc.defaults_with($object) {
            Some(defaults) => defaults.body.source().map(|source| (source, None)),
            None => $doc.inner.source(),
        };
        let (source, heads) = source.map_err(|broken| $doc.broken(broken))?;
        let read = match (source, heads) {
            (Source::Document($source), None) => guarded(|| $now),
            (Source::Open($source), None) => guarded(|| $now),
            (Source::Document($source), Some($heads)) => guarded(|| $then),
            (Source::Open($source), Some($heads)) => guarded(|| $then),
        };
        read.map_err(|broken| $doc.broken(broken))
    }};
}

impl<D: Readable> Doc<D> {
    fn broken(&self, broken: Broken) -> AutomergeError {
        self.error.borrow_mut().get_or_insert(EditError::Broken(broken));
        AutomergeError::Fail
    }

    /// Converts an autosurgeon error, adding the path of the location read last.
    pub(super) fn shape_error(&self, view: &View<'_>, error: &dyn fmt::Display) -> ShapeError {
        let steps = self.last_read.borrow().as_ref().and_then(|(object, prop)| {
            let mut steps = view.path(ObjId::of(object)?).ok()??;
            steps.push((ObjId::of(object)?, Prop::of(prop.clone())));
            Some(steps)
        });
        let steps = steps.into_iter().flatten().map(|(_, prop)| match prop {
            Prop::Key(key) => key,
            Prop::Index(index) => index.to_string(),
        });
        let place = steps.collect::<Vec<_>>().join("/");
        let place = if place.is_empty() { "the root".to_owned() } else { place };
        ShapeError { place, reason: error.to_string() }
    }

    fn value(
        &self,
        object: &am::ObjId,
        prop: am::Prop,
    ) -> Result<Option<(am::Value<'_>, am::ObjId)>, AutomergeError> {
        read!(self, object, doc => doc.get(object, prop), heads => doc.get_at(object, prop, heads))?
    }

    /// Returns the value at a location, or else its default.
    fn lookup(
        &self,
        object: &am::ObjId,
        prop: am::Prop,
    ) -> Result<Option<(am::Value<'_>, am::ObjId)>, AutomergeError> {
        if self.defaults_with(object).is_some() {
            // The stand-in for a new object reads as empty.
            return Ok(self.value(object, prop).unwrap_or_default());
        }
        *self.last_read.borrow_mut() = Some((object.clone(), prop.clone()));
        let found = self.value(object, prop.clone())?;
        let (Some(map), am::Prop::Map(key)) = (ObjId::of(object), prop) else { return Ok(found) };
        self.note(|trace| trace.keys.entry(map).or_default().insert(key.clone()));
        if found.is_some() {
            return Ok(found);
        }
        let Some((defaults, _, prop)) = self.default_at(object, &key.as_str().into()) else {
            self.note(|trace| trace.absent.insert((map, key)));
            return Ok(None);
        };
        match defaults.body.source().map_err(|broken| self.broken(broken))? {
            Source::Document(doc) => doc.get(ROOT, prop.to_automerge()),
            Source::Open(doc) => doc.get(ROOT, prop.to_automerge()),
        }
    }

    fn kind(&self, object: &am::ObjId) -> Result<am::ObjType, AutomergeError> {
        read!(self, object, doc => doc.object_type(object), _heads => doc.object_type(object))?
    }

    fn keys<'a, R: RangeBounds<String> + 'a>(
        &'a self,
        map: &am::ObjId,
        range: R,
    ) -> Result<MapRange<'a>, AutomergeError> {
        read!(self, map, doc => doc.map_range(map, range), at => doc.map_range_at(map, range, at))
    }

    fn items<R: RangeBounds<usize>>(
        &self,
        list: &am::ObjId,
        range: R,
    ) -> Result<ListRange<'_>, AutomergeError> {
        read!(
            self,
            list,
            doc => doc.list_range(list, range),
            heads => doc.list_range_at(list, range, heads)
        )
    }

    fn count(&self, object: &am::ObjId) -> Result<usize, AutomergeError> {
        read!(self, object, doc => doc.length(object), heads => doc.length_at(object, heads))
    }

    fn string(&self, text: &am::ObjId) -> Result<String, AutomergeError> {
        read!(self, text, doc => doc.text(text), heads => doc.text_at(text, heads))?
    }

    fn ancestors(&self, object: &am::ObjId) -> Result<am::Parents<'_>, AutomergeError> {
        read!(self, object, doc => doc.parents(object), heads => doc.parents_at(object, heads))?
    }
}

/// A failure to create an iterator is reported through [`Doc::error`].
impl<D: Readable> autosurgeon::ReadDoc for Doc<D> {
    type Parents<'a>
        = am::Parents<'a>
    where
        Self: 'a;

    fn get_heads(&self) -> Vec<am::ChangeHash> {
        self.version.clone().unwrap_or_else(|| self.inner.version())
    }

    fn get<P: Into<am::Prop>>(
        &self,
        object: &am::ObjId,
        prop: P,
    ) -> Result<Option<(am::Value<'_>, am::ObjId)>, AutomergeError> {
        self.lookup(object, prop.into())
    }

    fn object_type<O: AsRef<am::ObjId>>(&self, object: O) -> Option<am::ObjType> {
        self.kind(object.as_ref()).ok()
    }

    fn map_range<'a, O, R>(&'a self, map: O, range: R) -> MapRange<'a>
    where
        R: RangeBounds<String> + 'a,
        O: AsRef<am::ObjId>,
    {
        self.note(|trace| trace.open_maps.extend(ObjId::of(map.as_ref())));
        self.keys(map.as_ref(), range).unwrap_or_default()
    }

    fn list_range<O: AsRef<am::ObjId>, R: RangeBounds<usize>>(
        &self,
        list: O,
        range: R,
    ) -> ListRange<'_> {
        self.items(list.as_ref(), range).unwrap_or_default()
    }

    fn length<O: AsRef<am::ObjId>>(&self, object: O) -> usize {
        self.count(object.as_ref()).unwrap_or(0)
    }

    fn text<O: AsRef<am::ObjId>>(&self, text: O) -> Result<String, AutomergeError> {
        self.string(text.as_ref())
    }

    fn parents<O: AsRef<am::ObjId>>(&self, object: O) -> Result<am::Parents<'_>, AutomergeError> {
        self.ancestors(object.as_ref())
    }

    fn is_empty(&self) -> bool {
        self.defaults.is_none() && self.keys(&ROOT, ..).unwrap_or_default().next().is_none()
    }
}

impl Doc<&mut Edit<'_>> {
    /// Performs a write, unless an earlier error was recorded.
    fn edit<T>(
        &mut self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError>,
    ) -> Result<T, AutomergeError> {
        if self.error.get_mut().is_some() {
            return Err(AutomergeError::Fail);
        }
        edit(self.inner).map_err(|error| {
            *self.error.get_mut() = Some(error);
            AutomergeError::Fail
        })
    }
}

fn object(id: &am::ObjId) -> Result<ObjId, EditError> {
    ObjId::of(id).ok_or(EditError::NotFound)
}

fn kind(kind: am::ObjType) -> Result<Kind, EditError> {
    Kind::of(kind).ok_or(EditError::Unsupported)
}

/// Sets a value if it differs from the visible one. A counter is incremented by the difference. An
/// unchanged value isn't written even if it has conflicts, since the user hasn't resolved them.
fn put(edit: &mut Edit<'_>, object: ObjId, prop: Prop, value: Scalar) -> Result<(), EditError> {
    let there = match (edit.view()?.kind(object)?, &prop) {
        (Kind::Map, Prop::Key(_)) | (Kind::List, Prop::Index(_)) => {
            edit.view()?.conflicts(object, prop.clone())?
        }
        _ => Vec::new(),
    };
    let is_counter = |node: &Node| matches!(node, Node::Scalar(Scalar::Counter(_)));
    match (there.last(), &value) {
        (Some((Node::Scalar(shown), _)), value) if shown == value => Ok(()),
        (Some((Node::Scalar(Scalar::Counter(shown)), _)), Scalar::Counter(value))
            if there.iter().all(|(node, _)| is_counter(node)) =>
        {
            let by = value.checked_sub(*shown).ok_or(EditError::TooLarge)?;
            edit.increment(object, prop, by)
        }
        _ => edit.put(object, prop, value),
    }
}

impl autosurgeon::Doc for Doc<&mut Edit<'_>> {
    fn put<O: AsRef<am::ObjId>, P: Into<am::Prop>, V: Into<am::ScalarValue>>(
        &mut self,
        id: O,
        prop: P,
        value: V,
    ) -> Result<(), AutomergeError> {
        let (prop, value) = (Prop::of(prop.into()), Scalar::of(&value.into()));
        if self.skips_put(id.as_ref(), &prop, || value.clone().into()) {
            return Ok(());
        }
        self.edit(|edit| put(edit, object(id.as_ref())?, prop, value))
    }

    fn put_object<O: AsRef<am::ObjId>, P: Into<am::Prop>>(
        &mut self,
        id: O,
        prop: P,
        of: am::ObjType,
    ) -> Result<am::ObjId, AutomergeError> {
        let prop = Prop::of(prop.into());
        if self.skips(id.as_ref()) {
            return Ok(Defaults::stand_in());
        }
        let put = |edit: &mut Edit<'_>| edit.put_object(object(id.as_ref())?, prop, kind(of)?);
        Ok(self.edit(put)?.to_automerge())
    }

    fn insert<O: AsRef<am::ObjId>, V: Into<am::ScalarValue>>(
        &mut self,
        list: O,
        index: usize,
        value: V,
    ) -> Result<(), AutomergeError> {
        if self.skips(list.as_ref()) {
            return Ok(());
        }
        let value = Scalar::of(&value.into());
        self.edit(|edit| edit.insert(object(list.as_ref())?, index, value))
    }

    fn insert_object<O: AsRef<am::ObjId>>(
        &mut self,
        list: O,
        index: usize,
        of: am::ObjType,
    ) -> Result<am::ObjId, AutomergeError> {
        if self.skips(list.as_ref()) {
            return Ok(Defaults::stand_in());
        }
        let insert =
            |edit: &mut Edit<'_>| edit.insert_object(object(list.as_ref())?, index, kind(of)?);
        Ok(self.edit(insert)?.to_automerge())
    }

    fn increment<O: AsRef<am::ObjId>, P: Into<am::Prop>>(
        &mut self,
        id: O,
        prop: P,
        by: i64,
    ) -> Result<(), AutomergeError> {
        // autosurgeon's own counter increments by zero when it is unchanged.
        if by == 0 {
            return Ok(());
        }
        let prop = Prop::of(prop.into());
        if self.default_at(id.as_ref(), &prop).is_some() {
            self.modify_default();
            return Ok(());
        }
        self.edit(|edit| edit.increment(object(id.as_ref())?, prop, by))
    }

    fn delete<O: AsRef<am::ObjId>, P: Into<am::Prop>>(
        &mut self,
        id: O,
        prop: P,
    ) -> Result<(), AutomergeError> {
        let prop = Prop::of(prop.into());
        if self.skips(id.as_ref()) {
            return Ok(());
        }
        self.edit(|edit| edit.delete(object(id.as_ref())?, prop))
    }

    /// Positions are in bytes, as used by `autosurgeon::Text`, the only caller.
    fn splice_text<O: AsRef<am::ObjId>>(
        &mut self,
        text: O,
        position: usize,
        delete: isize,
        insert: &str,
    ) -> Result<(), AutomergeError> {
        if self.skips(text.as_ref()) {
            return Ok(());
        }
        self.edit(|edit| {
            let object = object(text.as_ref())?;
            let (view, count) = (edit.view()?, delete.unsigned_abs());
            let (there, unit) = (view.text(object)?, view.unit());
            // A negative count deletes backwards.
            let start = if delete < 0 { position.saturating_sub(count) } else { position };
            let end = start.checked_add(count).ok_or(EditError::OutOfRange)?;
            let before = there.get(..start).ok_or(EditError::OutOfRange)?;
            let gone = there.get(start..end).ok_or(EditError::OutOfRange)?;
            edit.splice_text(object, unit.of_str(before), unit.of_str(gone), insert)
        })
    }

    fn update_text<O: AsRef<am::ObjId>>(
        &mut self,
        text: O,
        new: &str,
    ) -> Result<(), AutomergeError> {
        if self.defaults_with(text.as_ref()).is_some() {
            if !self.string(text.as_ref()).is_ok_and(|default| default == new) {
                self.modify_default();
            }
            return Ok(());
        }
        self.edit(|edit| edit.update_text(object(text.as_ref())?, new))
    }

    fn batch_create<O: AsRef<am::ObjId>, P: Into<am::Prop>>(
        &mut self,
        id: O,
        prop: P,
        value: am::hydrate::Value,
        insert: bool,
    ) -> Result<(), AutomergeError> {
        let (prop, content) = (Prop::of(prop.into()), Content::of(&value));
        let is_skipped = match insert {
            true => self.skips(id.as_ref()),
            false => self.skips_put(id.as_ref(), &prop, || content.clone()),
        };
        if is_skipped {
            return Ok(());
        }
        self.edit(|edit| {
            let object = object(id.as_ref())?;
            match (prop, content) {
                (Prop::Index(index), content) if insert => {
                    edit.insert_content(object, index, &content).map(drop)
                }
                (prop, Content::Scalar(value)) => put(edit, object, prop, value),
                (prop, content) => edit.put_content(object, prop, &content).map(drop),
            }
        })
    }

    fn init_root_from_hydrate(&mut self, value: &am::hydrate::Map) -> Result<(), AutomergeError> {
        let root = Content::of(&am::hydrate::Value::Map(value.clone()));
        self.edit(|edit| edit.fill(ObjId::Root, &root))
    }
}
