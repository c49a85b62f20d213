//! What autosurgeon reads: the document with its [twins](super::merged) joined, and with
//! [defaults](Defaults) in place of absent fields.

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeBounds,
    rc::Rc,
};

use automerge::{
    self as am, Automerge, AutomergeError, ReadDoc as _,
    iter::{ListRange, MapRange},
    transaction::Transactable as _,
};
use autosurgeon::{Hydrate, Reconcile, reconcile::LoadKey};
use typed_arena::Arena;

use super::{
    ShapeError, TypedError,
    defaults::Defaults,
    merged::{JoinedList, JoinedMap, JoinedText, Shown, Twins},
};
use crate::documents::proto::{
    Kind,
    body::guarded,
    content::{ObjId, Prop},
    hidden::Joined,
    migration::Slot,
    view::{Source, View, ViewError, read},
};

/// What a type did with a document.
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
    /// The number of its operations that only deleted what twins repeat.
    pub(super) tidied: usize,
}

/// What the reads and writes of one call share.
#[derive(Default)]
pub(super) struct Context {
    pub(super) defaults: Option<Defaults>,
    /// The version to report, which autosurgeon's own texts compare.
    pub(super) version: Vec<am::ChangeHash>,
    trace: Option<RefCell<Trace>>,
}

impl Context {
    pub(super) fn new(view: &View<'_>, defaults: Option<Defaults>) -> Self {
        let version = view.heads().map_or_else(|| view.body().version(), <[_]>::to_vec);
        Self { defaults, version, trace: None }
    }

    pub(super) fn traced(self) -> Self {
        Self { trace: Some(RefCell::default()), ..self }
    }

    pub(super) fn into_trace(self) -> Trace {
        self.trace.unwrap_or_default().into_inner()
    }

    pub(super) fn note<T>(&self, note: impl FnOnce(&mut Trace) -> T) {
        if let Some(trace) = &self.trace {
            note(&mut trace.borrow_mut());
        }
    }

    /// Returns the default of a key that a map lacks.
    pub(super) fn default_at(&self, map: ObjId, key: &str) -> Result<Option<Shown>, ViewError> {
        self.defaults.as_ref().map_or(Ok(None), |defaults| defaults.get(&(map, key.to_owned())))
    }
}

/// An object that the type has come to.
enum Visited {
    Map(JoinedMap),
    List(JoinedList),
    Text(JoinedText),
}

/// Reads one value. Errors are recorded, since autosurgeon's can only wrap Automerge's.
pub(super) struct Reader<'a> {
    view: &'a View<'a>,
    context: &'a Context,
    /// The value, which stands at the key "" of [`Defaults::stand_in`].
    value: Option<&'a Shown>,
    /// The twins of the objects that have any, by their winner.
    twins: RefCell<BTreeMap<ObjId, Twins>>,
    visited: RefCell<BTreeMap<ObjId, Rc<Visited>>>,
    /// The keys of joined maps, since only Automerge can make the iterator that autosurgeon wants.
    key_lists: OnceCell<Arena<Automerge>>,
    /// Whether listing a map's keys joins all its twins. It doesn't when an enum reads its key.
    may_open: bool,
    /// The location read last, which is where a mismatch is reported.
    last_read: RefCell<Option<(ObjId, am::Prop)>>,
    error: RefCell<Option<ViewError>>,
}

pub(super) fn to_automerge(shown: &Shown) -> (am::Value<'static>, am::ObjId) {
    match shown {
        Shown::Scalar(value) => (am::Value::Scalar(Cow::Owned(value.to_automerge())), am::ROOT),
        Shown::Object(twins) => {
            (am::Value::Object(twins.kind.to_automerge()), twins.winner.to_automerge())
        }
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(view: &'a View<'a>, context: &'a Context, value: Option<&'a Shown>) -> Self {
        Self {
            view,
            context,
            value,
            twins: RefCell::default(),
            visited: RefCell::default(),
            key_lists: OnceCell::new(),
            may_open: true,
            last_read: RefCell::default(),
            error: RefCell::default(),
        }
    }

    /// Says where the value stands, for errors.
    pub(super) fn at(self, object: ObjId, prop: &Prop) -> Self {
        self.last_read.replace(Some((object, prop.to_automerge())));
        self
    }

    /// Reads the value as a type.
    pub(super) fn hydrate<T: Hydrate>(&self) -> Result<T, TypedError> {
        let is_root = matches!(self.value, Some(Shown::Object(it)) if it.winner == ObjId::Root);
        let result = match is_root {
            true => autosurgeon::hydrate(self),
            false => T::hydrate(self, &Defaults::stand_in().to_automerge(), "".into()),
        };
        match result {
            Err(_) if autosurgeon::ReadDoc::is_empty(self) => Err(ShapeError::empty().into()),
            result => self.check(result),
        }
    }

    /// Reads the value's key, by which a type recognizes it.
    pub(super) fn key<'k, T: Reconcile>(mut self) -> Result<LoadKey<T::Key<'k>>, TypedError> {
        self.may_open = false;
        self.check(T::hydrate_key(&self, &Defaults::stand_in().to_automerge(), "".into()))
    }

    fn check<T>(&self, result: Result<T, impl fmt::Display>) -> Result<T, TypedError> {
        // The type may have ignored the error.
        if let Some(broken @ ViewError::Broken(_)) = self.error.take() {
            return Err(broken.into());
        }
        result.map_err(|error| {
            let last_read = self.last_read.take().map(|(object, prop)| (object, Prop::of(prop)));
            ShapeError::at(self.view, last_read, &error).into()
        })
    }

    /// Returns the objects that were read, each with the twins that were shown as part of it.
    pub(super) fn joined(&self) -> Joined {
        let twins = self.twins.borrow();
        let others = |(winner, visited): (&ObjId, &Rc<Visited>)| {
            let others = match &**visited {
                Visited::Map(map) => map.members().skip(1).collect(),
                Visited::List(list) if !list.is_open() => Vec::new(),
                _ => twins.get(winner).map(|twins| twins.others.clone()).unwrap_or_default(),
            };
            (*winner, others)
        };
        self.visited.borrow().iter().map(others).collect()
    }

    fn recorded<T>(&self, result: Result<T, ViewError>) -> Result<T, AutomergeError> {
        result.map_err(|error| {
            self.error.replace(Some(error));
            AutomergeError::Fail
        })
    }

    /// Returns the view that has an object.
    fn view_of(&self, object: ObjId) -> Result<View<'a>, ViewError> {
        match &self.context.defaults {
            Some(defaults) if Defaults::holds(object) => Ok(defaults.body.view()?),
            _ => Ok(self.view.clone()),
        }
    }

    fn visit(&self, object: &am::ObjId) -> Result<(ObjId, Rc<Visited>), ViewError> {
        let object = ObjId::of(object).ok_or(ViewError::NotFound)?;
        if let Some(visited) = self.visited.borrow().get(&object) {
            return Ok((object, Rc::clone(visited)));
        }
        let view = self.view_of(object)?;
        let twins = match self.twins.borrow().get(&object) {
            Some(twins) => twins.clone(),
            None => Twins::alone(view.object(object)?.kind(), object),
        };
        let visited = Rc::new(match twins.kind {
            Kind::Map => Visited::Map(JoinedMap::of(&view, &twins)?),
            Kind::List => Visited::List(JoinedList::of(&view, &twins)?),
            Kind::Text => Visited::Text(JoinedText::of(&view, &twins)?),
        });
        self.visited.borrow_mut().insert(object, Rc::clone(&visited));
        Ok((object, visited))
    }

    fn field(
        &self,
        view: &View<'_>,
        map: &JoinedMap,
        key: &str,
    ) -> Result<Option<Shown>, ViewError> {
        let found = map.get(view, key)?.map(|(_, shown)| shown);
        if Defaults::holds(map.winner()) {
            return Ok(found);
        }
        self.context.note(|trace| {
            for member in map.members() {
                trace.keys.entry(member).or_default().insert(key.to_owned());
            }
        });
        if found.is_some() {
            return Ok(found);
        }
        let default = self.context.default_at(map.winner(), key)?;
        if default.is_none() {
            self.context.note(|trace| trace.absent.insert((map.winner(), key.to_owned())));
        }
        Ok(default)
    }

    fn lookup(&self, object: &am::ObjId, prop: am::Prop) -> Result<Option<Shown>, ViewError> {
        if ObjId::of(object) == Some(Defaults::stand_in()) {
            return Ok(self.value.cloned());
        }
        let (object, visited) = self.visit(object)?;
        let view = self.view_of(object)?;
        let found = match (&*visited, &prop) {
            (Visited::Map(map), am::Prop::Map(key)) => self.field(&view, map, key),
            (Visited::List(list), am::Prop::Seq(index)) => list.get(&view, *index),
            (Visited::Text(_), am::Prop::Seq(index)) => {
                Shown::of(&view, &view.conflicts(object, *index)?)
            }
            _ => Err(ViewError::WrongType),
        };
        if !Defaults::holds(object) {
            self.last_read.replace(Some((object, prop)));
        }
        found
    }

    fn keys<'b>(
        &'b self,
        map: &am::ObjId,
        range: impl RangeBounds<String> + 'b,
    ) -> Result<MapRange<'b>, ViewError> {
        let (object, visited) = self.visit(map)?;
        let Visited::Map(joined) = &*visited else { return Err(ViewError::WrongType) };
        let keys = if self.may_open { joined.open() } else { joined.keys() };
        self.context.note(|trace| trace.open_maps.extend(joined.members()));
        let view = self.view_of(object)?;
        if joined.members().count() == 1 {
            return Ok(match view.heads() {
                None => read!(view, doc => doc.map_range(map, range))?,
                Some(heads) => read!(view, doc => doc.map_range_at(map, range, heads))?,
            });
        }
        let mut list = Automerge::new_with_encoding(view.unit().to_automerge());
        let mut edit = list.transaction();
        for key in keys {
            let written = match joined.get(&view, key)?.map(|(_, shown)| to_automerge(&shown).0) {
                Some(am::Value::Object(kind)) => edit.put_object(am::ROOT, key, kind).map(drop),
                Some(am::Value::Scalar(value)) => edit.put(am::ROOT, key, value.into_owned()),
                None => Ok(()),
            };
            written.map_err(|_| ViewError::WrongType)?;
        }
        edit.commit();
        Ok(self.key_lists.get_or_init(Arena::new).alloc(list).map_range(am::ROOT, range))
    }

    /// Returns the items of the winner alone, since the list stays closed.
    fn items(
        &self,
        list: &am::ObjId,
        range: impl RangeBounds<usize>,
    ) -> Result<ListRange<'_>, ViewError> {
        let view = self.view_of(ObjId::of(list).ok_or(ViewError::NotFound)?)?;
        Ok(match view.heads() {
            None => read!(view, doc => doc.list_range(list, range))?,
            Some(heads) => read!(view, doc => doc.list_range_at(list, range, heads))?,
        })
    }

    fn ancestors(&self, id: &am::ObjId) -> Result<am::Parents<'_>, ViewError> {
        let view = self.view_of(ObjId::of(id).ok_or(ViewError::NotFound)?)?;
        let parents = match view.heads() {
            None => read!(view, doc => doc.parents(id))?,
            Some(heads) => read!(view, doc => doc.parents_at(id, heads))?,
        };
        parents.map_err(|_| ViewError::NotFound)
    }
}

impl autosurgeon::ReadDoc for Reader<'_> {
    type Parents<'a>
        = am::Parents<'a>
    where
        Self: 'a;

    fn get_heads(&self) -> Vec<am::ChangeHash> {
        self.context.version.clone()
    }

    fn get<P: Into<am::Prop>>(
        &self,
        object: &am::ObjId,
        prop: P,
    ) -> Result<Option<(am::Value<'_>, am::ObjId)>, AutomergeError> {
        let found = self.recorded(self.lookup(object, prop.into()))?;
        if let Some(Shown::Object(twins)) = &found
            && !twins.others.is_empty()
        {
            self.twins.borrow_mut().insert(twins.winner, twins.clone());
        }
        Ok(found.as_ref().map(to_automerge))
    }

    fn object_type<O: AsRef<am::ObjId>>(&self, object: O) -> Option<am::ObjType> {
        if ObjId::of(object.as_ref()) == Some(Defaults::stand_in()) {
            return Some(am::ObjType::Map);
        }
        Some(match &*self.recorded(self.visit(object.as_ref())).ok()?.1 {
            Visited::Map(_) => am::ObjType::Map,
            Visited::List(_) => am::ObjType::List,
            Visited::Text(_) => am::ObjType::Text,
        })
    }

    fn map_range<'a, O, R>(&'a self, map: O, range: R) -> MapRange<'a>
    where
        R: RangeBounds<String> + 'a,
        O: AsRef<am::ObjId>,
    {
        self.recorded(self.keys(map.as_ref(), range)).unwrap_or_default()
    }

    fn list_range<O: AsRef<am::ObjId>, R: RangeBounds<usize>>(
        &self,
        list: O,
        range: R,
    ) -> ListRange<'_> {
        self.recorded(self.items(list.as_ref(), range)).unwrap_or_default()
    }

    fn length<O: AsRef<am::ObjId>>(&self, object: O) -> usize {
        self.recorded(self.visit(object.as_ref())).map_or(0, |(_, visited)| match &*visited {
            Visited::Map(map) => map.keys().len(),
            Visited::List(list) => list.open(),
            Visited::Text(text) => self.view.unit().of_str(&text.text()),
        })
    }

    fn text<O: AsRef<am::ObjId>>(&self, text: O) -> Result<String, AutomergeError> {
        match &*self.recorded(self.visit(text.as_ref()))?.1 {
            Visited::Text(text) => Ok(text.text()),
            _ => self.recorded(Err(ViewError::WrongType)),
        }
    }

    fn parents<O: AsRef<am::ObjId>>(&self, object: O) -> Result<am::Parents<'_>, AutomergeError> {
        self.recorded(self.ancestors(object.as_ref()))
    }

    fn is_empty(&self) -> bool {
        self.context.defaults.is_none()
            && self.view.object(ObjId::Root).is_ok_and(|root| root.entries().next().is_none())
    }
}
