//! Writing a typed value over what the [reader](super::reader) shows. Only differences are written.
//!
//! A write goes to the twin that holds the value. A write that would modify a default isn't
//! performed but [traced](super::reader::Trace::modified), so that the caller can create the field
//! and write again.
//!
//! A template's identity depends on the order of operations. So a value with a new key, and an
//! inserted item, are written as [content](Content), and all else in the order of the type.

mod list;
mod map;
mod text;

use automerge::ChangeHash;
use autosurgeon::{
    Reconcile, Reconciler,
    reconcile::{CounterReconciler, LoadKey, StaleHeads},
};

use self::{list::ListWriter, map::MapWriter, text::TextWriter};
use super::{
    ShapeError, TypedError,
    defaults::SCRATCH,
    merged::{Shown, Twins},
    reader::{Context, Reader},
    shape::Shape,
};
use crate::documents::proto::{
    Kind,
    body::Broken,
    content::{Content, ObjId, Prop, Scalar},
    edit::{Edit, EditError},
    template,
    view::ViewError,
};

/// An [`EditError`], as autosurgeon needs it.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct WriteError(#[from] pub(super) EditError);

impl From<StaleHeads> for WriteError {
    fn from(error: StaleHeads) -> Self {
        Self(ShapeError { place: "a text".to_owned(), reason: error.to_string() }.into())
    }
}

impl From<ViewError> for WriteError {
    fn from(error: ViewError) -> Self {
        Self(error.into())
    }
}

impl From<Broken> for WriteError {
    fn from(error: Broken) -> Self {
        Self(error.into())
    }
}

impl From<TypedError> for WriteError {
    fn from(error: TypedError) -> Self {
        Self(error.into())
    }
}

type Result<T> = std::result::Result<T, WriteError>;

/// A key or index, and what is shown there.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) object: ObjId,
    pub(super) prop: Prop,
    pub(super) shown: Option<Shown>,
    /// The twins of `object` that have the key too. A new value deletes theirs.
    pub(super) rivals: Vec<ObjId>,
}

pub(super) struct Writer<'a, 'e> {
    pub(super) edit: &'a mut Edit<'e>,
    pub(super) context: &'a Context,
}

impl<'e> Writer<'_, 'e> {
    const fn reborrow(&mut self) -> Writer<'_, 'e> {
        Writer { edit: self.edit, context: self.context }
    }

    /// Writes a value as the whole document.
    pub(super) fn write_root(&mut self, value: &impl Reconcile) -> Result<()> {
        let root = self.edit.view()?.object(ObjId::Root)?;
        if self.context.defaults.is_some() || root.entries().next().is_some() {
            return self.write_over(None, value);
        }
        match self.content_of(None, value)? {
            Some(root @ Content::Map(_)) => Ok(self.edit.fill(ObjId::Root, &root)?),
            Some(_) => Err(no_map()),
            None => Ok(()),
        }
    }

    /// Writes a value at a place. Unlike [`write`](Self::write), it keeps the order of the type
    /// also for a value with a new key.
    pub(super) fn write_in_order(&mut self, place: Place, value: &impl Reconcile) -> Result<()> {
        let is_other = self.is_other(place.shown.as_ref(), value)?;
        let shown = place.shown.filter(|shown| !is_other || matches!(shown, Shown::Scalar(_)));
        self.write_over(Some(Place { shown, ..place }), value)
    }

    fn write(&mut self, place: Place, value: &impl Reconcile) -> Result<()> {
        if !self.is_other(place.shown.as_ref(), value)? {
            return self.write_over(Some(place), value);
        }
        match self.content_of(Some(&place), value)? {
            Some(Content::Scalar(value)) => self.put(&place, value),
            Some(content) => {
                self.edit.put_content(place.object, place.prop.clone(), &content)?;
                self.delete_rivals(&place)
            }
            None => Ok(()),
        }
    }

    fn write_over(&mut self, place: Option<Place>, value: &impl Reconcile) -> Result<()> {
        let is_list = |shown: &Shown| matches!(shown, Shown::Object(it) if it.kind == Kind::List);
        let has_list = place.as_ref().and_then(|place| place.shown.as_ref()).is_some_and(is_list);
        let keyless = has_list.then(|| Shape::of_keyless_items(value)).flatten();
        let mut author = ChangeHash([0; 32]);
        author.0[16..].copy_from_slice(&self.edit.actor().0);
        let is_shared = [template::ACTOR, SCRATCH].contains(&self.edit.actor());
        let author = (!is_shared).then_some(author);
        let is_keyed = matches!(value.key(), LoadKey::Found(_));
        value.reconcile(ValueWriter { writer: self.reborrow(), place, keyless, is_keyed, author })
    }

    fn key_of<'k, T: Reconcile>(&self, shown: Option<&Shown>) -> Result<LoadKey<T::Key<'k>>> {
        Ok(Reader::new(&self.edit.view()?, self.context, shown).key::<T>()?)
    }

    /// Whether a value has another key than what is shown, and so replaces that.
    fn is_other<T: Reconcile>(&self, shown: Option<&Shown>, value: &T) -> Result<bool> {
        Ok(match (self.key_of::<T>(shown)?, value.key()) {
            (LoadKey::Found(old), LoadKey::Found(new)) => old != new,
            (LoadKey::Found(_), _) | (_, LoadKey::Found(_)) => true,
            _ => false,
        })
    }

    fn content_of(&self, place: Option<&Place>, value: &impl Reconcile) -> Result<Option<Content>> {
        let view = self.edit.view()?;
        let shape = Shape::of(value).map_err(|error| {
            let place = place.map(|place| (place.object, place.prop.clone()));
            EditError::from(ShapeError::at(&view, place, &error))
        });
        Ok(shape?.into_content())
    }

    /// Sets a value if it differs from the shown one. A counter is incremented by the difference.
    /// An unchanged value isn't written even if it has conflicts, since nobody has resolved them.
    fn put(&mut self, place: &Place, value: Scalar) -> Result<()> {
        match (&place.shown, &value) {
            (Some(Shown::Scalar(shown)), value) if shown.is_same(value) => Ok(()),
            (Some(Shown::Scalar(Scalar::Counter(shown))), Scalar::Counter(count)) => {
                self.add(place, *shown, count.checked_sub(*shown).ok_or(EditError::TooLarge)?)
            }
            _ => {
                self.edit.put(place.object, place.prop.clone(), value)?;
                self.delete_rivals(place)
            }
        }
    }

    fn add(&mut self, place: &Place, shown: i64, by: i64) -> Result<()> {
        let count = shown.saturating_add(by);
        match self.edit.increment(place.object, place.prop.clone(), by) {
            Err(EditError::NotACounter) => {
                self.edit.put(place.object, place.prop.clone(), Scalar::Counter(count))?;
            }
            added => added?,
        }
        // A counter at zero is blank, and would give way to a rival.
        if count == 0 { self.delete_rivals(place) } else { Ok(()) }
    }

    fn delete_rivals(&mut self, place: &Place) -> Result<()> {
        let delete = |rival: &ObjId| self.edit.delete(*rival, place.prop.clone());
        Ok(place.rivals.iter().try_for_each(delete)?)
    }

    /// Runs deletions of what twins repeat, which change nothing that is shown.
    fn tidy(&mut self, delete: impl FnOnce(&mut Edit<'e>) -> Result<()>) -> Result<()> {
        let before = self.edit.body().pending();
        delete(self.edit)?;
        let count = self.edit.body().pending() - before;
        self.context.note(|trace| trace.tidied += count);
        Ok(())
    }
}

fn no_map() -> WriteError {
    let reason = "a document must be a struct or a map".to_owned();
    WriteError(ShapeError { place: "the root".to_owned(), reason }.into())
}

/// Writes one value.
struct ValueWriter<'a, 'e> {
    writer: Writer<'a, 'e>,
    /// `None` is the root.
    place: Option<Place>,
    /// The value's items, if it is a `Vec` whose items are matched by content.
    keyless: Option<Vec<Shape>>,
    is_keyed: bool,
    /// Stands for the actor, unless the result must be the same on all replicas.
    author: Option<ChangeHash>,
}

impl ValueWriter<'_, '_> {
    fn scalar(&mut self, value: impl Into<Scalar>) -> Result<()> {
        self.writer.put(self.place.as_ref().ok_or_else(no_map)?, value.into())
    }

    /// Returns the object at the place, after creating it unless one of this kind is shown.
    fn object(&mut self, kind: Kind) -> Result<Twins> {
        let Some(place) = &self.place else {
            return if kind == Kind::Map { Ok(Twins::ROOT) } else { Err(no_map()) };
        };
        if let Some(Shown::Object(twins)) = &place.shown
            && twins.kind == kind
        {
            return Ok(twins.clone());
        }
        let made = self.writer.edit.put_object(place.object, place.prop.clone(), kind)?;
        self.writer.delete_rivals(place)?;
        Ok(Twins::alone(kind, made))
    }
}

impl<'e> Reconciler for ValueWriter<'_, 'e> {
    type Error = WriteError;
    type Map<'a>
        = MapWriter<'a, 'e>
    where
        Self: 'a;
    type Seq<'a>
        = ListWriter<'a, 'e>
    where
        Self: 'a;
    type Text<'a>
        = TextWriter<'a, 'e>
    where
        Self: 'a;
    type Counter<'a>
        = &'a mut Self
    where
        Self: 'a;

    super::scalar_methods!();

    fn map(&mut self) -> Result<MapWriter<'_, 'e>> {
        let twins = self.object(Kind::Map)?;
        MapWriter::new(self.writer.reborrow(), &twins, self.is_keyed)
    }

    fn seq(&mut self) -> Result<ListWriter<'_, 'e>> {
        let twins = self.object(Kind::List)?;
        ListWriter::new(self.writer.reborrow(), &twins, self.keyless.take())
    }

    fn text(&mut self) -> Result<TextWriter<'_, 'e>> {
        let twins = self.object(Kind::Text)?;
        Ok(TextWriter { writer: self.writer.reborrow(), twins })
    }

    fn counter(&mut self) -> Result<&mut Self> {
        Ok(self)
    }

    /// A [`MovableList`](super::MovableList) makes its ranks unique with this.
    fn heads(&self) -> &[ChangeHash] {
        self.author.as_slice()
    }
}

impl CounterReconciler for &mut ValueWriter<'_, '_> {
    type Error = WriteError;

    fn increment(&mut self, by: i64) -> Result<()> {
        let place = self.place.as_ref().ok_or_else(no_map)?;
        match place.shown {
            Some(Shown::Scalar(Scalar::Counter(_))) if by == 0 => Ok(()),
            Some(Shown::Scalar(Scalar::Counter(shown))) => self.writer.add(place, shown, by),
            _ => self.scalar(Scalar::Counter(by)),
        }
    }

    fn set(&mut self, value: i64) -> Result<()> {
        self.scalar(Scalar::Counter(value))
    }
}
