//! A typed value as plain data: what it writes where nothing is yet.

use std::{borrow::Cow, cell::Cell, collections::BTreeMap, iter};

use automerge::{self as am, ChangeHash};
use autosurgeon::{
    Reconcile, Reconciler,
    reconcile::{
        CounterReconciler, LoadKey, MapReconciler, SeqReconciler, StaleHeads, TextReconciler,
    },
};

use crate::documents::proto::content::{Content, Scalar};

#[derive(Clone, Debug, Default)]
pub(super) enum Shape {
    /// A value that writes nothing.
    #[default]
    Missing,
    Scalar(Scalar),
    /// One of autosurgeon's own counters, which tells only what was added to it.
    Increment(i64),
    Text(String),
    List(Vec<Self>),
    Map(Fields),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Fields {
    pub(super) values: BTreeMap<String, Shape>,
    /// Whether it deletes other keys, as a map or an enum does and a struct doesn't.
    pub(super) is_exhaustive: Cell<bool>,
}

/// Why a value has no shape.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoShape {
    #[error("an `autosurgeon::Text` that was read can't be moved: use this crate's `Text`")]
    ReadText,
    #[error("the value is no `Vec`")]
    NoVec,
}

impl From<StaleHeads> for NoShape {
    fn from(_: StaleHeads) -> Self {
        Self::ReadText
    }
}

impl Shape {
    pub(super) fn of(value: &impl Reconcile) -> Result<Self, NoShape> {
        let mut shape = Self::Missing;
        value.reconcile(Builder { shape: &mut shape, probe: None })?;
        Ok(shape)
    }

    /// Returns the items of a `Vec`, if their keys don't tell them apart: some have none, or only
    /// their variant.
    pub(super) fn of_keyless_items(value: &impl Reconcile) -> Option<Vec<Self>> {
        let mut shape = Self::Missing;
        let probe = Probe::default();
        value.reconcile(Builder { shape: &mut shape, probe: Some(&probe) }).ok()?;
        match shape {
            Self::List(items) if probe.has_keyless.get() => Some(items),
            _ => None,
        }
    }

    pub(super) fn into_content(self) -> Option<Content> {
        Some(match self {
            Self::Missing => return None,
            Self::Scalar(value) => value.into(),
            Self::Increment(by) => Scalar::Counter(by).into(),
            Self::Text(text) => Content::Text(text),
            Self::List(items) => {
                Content::List(items.into_iter().filter_map(Self::into_content).collect())
            }
            Self::Map(Fields { values, .. }) => {
                let entry = |(key, value): (String, Self)| Some((key, value.into_content()?));
                Content::Map(values.into_iter().filter_map(entry).collect())
            }
        })
    }
}

/// Content equals a shape if writing the shape over it changes nothing.
impl PartialEq<Shape> for Content {
    fn eq(&self, shape: &Shape) -> bool {
        match (self, shape) {
            (_, Shape::Missing) | (Self::Scalar(Scalar::Counter(_)), Shape::Increment(0)) => true,
            (Self::Scalar(old), Shape::Scalar(new)) => old.is_same(new),
            (Self::Text(old), Shape::Text(new)) => old == new,
            (Self::List(old), Shape::List(new)) => old == new,
            (Self::Map(old), Shape::Map(Fields { values, is_exhaustive })) => {
                (!is_exhaustive.get() || old.len() == values.len())
                    && values.iter().all(|(key, new)| old.get(key).is_some_and(|old| old == new))
            }
            _ => false,
        }
    }
}

/// What is learned about a list by pretending that the document's has one item. Only a `Vec` then
/// asks for that item's key.
#[derive(Default)]
struct Probe {
    is_vec: Cell<bool>,
    has_keyless: Cell<bool>,
}

struct Builder<'a> {
    shape: &'a mut Shape,
    probe: Option<&'a Probe>,
}

impl Builder<'_> {
    fn scalar(&mut self, value: impl Into<Scalar>) -> Result<(), NoShape> {
        *self.shape = Shape::Scalar(value.into());
        Ok(())
    }
}

impl Reconciler for Builder<'_> {
    type Error = NoShape;
    type Map<'a>
        = &'a mut Fields
    where
        Self: 'a;
    type Seq<'a>
        = ListBuilder<'a>
    where
        Self: 'a;
    type Text<'a>
        = &'a mut Shape
    where
        Self: 'a;
    type Counter<'a>
        = &'a mut Shape
    where
        Self: 'a;

    super::scalar_methods!();

    fn map(&mut self) -> Result<&mut Fields, NoShape> {
        *self.shape = Shape::Map(Fields::default());
        match self.shape {
            Shape::Map(fields) if self.probe.is_none() => Ok(fields),
            _ => Err(NoShape::NoVec),
        }
    }

    fn seq(&mut self) -> Result<ListBuilder<'_>, NoShape> {
        *self.shape = Shape::List(Vec::new());
        let Shape::List(items) = self.shape else { return Err(NoShape::NoVec) };
        Ok(ListBuilder { items, probe: self.probe })
    }

    fn text(&mut self) -> Result<&mut Shape, NoShape> {
        *self.shape = Shape::Text(String::new());
        Ok(self.shape)
    }

    fn counter(&mut self) -> Result<&mut Shape, NoShape> {
        *self.shape = Shape::Increment(0);
        Ok(self.shape)
    }

    fn heads(&self) -> &[ChangeHash] {
        &[]
    }
}

impl MapReconciler for &mut Fields {
    type Error = NoShape;
    type EntriesIter<'a>
        = iter::Empty<(Cow<'a, str>, am::ValueRef<'a>)>
    where
        Self: 'a;

    fn entries(&self) -> Self::EntriesIter<'_> {
        self.is_exhaustive.set(true);
        iter::empty()
    }

    fn entry<P: AsRef<str>>(&self, _: P) -> Option<am::Value<'_>> {
        None
    }

    fn put<R: Reconcile, P: AsRef<str>>(&mut self, key: P, value: R) -> Result<(), NoShape> {
        match Shape::of(&value)? {
            Shape::Missing => {}
            shape => drop(self.values.insert(key.as_ref().to_owned(), shape)),
        }
        Ok(())
    }

    fn delete<P: AsRef<str>>(&mut self, key: P) -> Result<(), NoShape> {
        self.values.remove(key.as_ref());
        Ok(())
    }

    fn hydrate_entry_key<'a, R: Reconcile, P: AsRef<str>>(
        &self,
        _: P,
    ) -> Result<LoadKey<R::Key<'a>>, NoShape> {
        Ok(LoadKey::KeyNotFound)
    }
}

pub(super) struct ListBuilder<'a> {
    items: &'a mut Vec<Shape>,
    probe: Option<&'a Probe>,
}

impl ListBuilder<'_> {
    fn shape_of(&self, value: &impl Reconcile) -> Result<Shape, NoShape> {
        let Some(probe) = self.probe else { return Shape::of(value) };
        let shape = if probe.is_vec.get() { Shape::of(value)? } else { Err(NoShape::NoVec)? };
        let is_variant = matches!(&shape, Shape::Map(fields) if fields.is_exhaustive.get());
        if is_variant || matches!(value.key(), LoadKey::NoKey) {
            probe.has_keyless.set(true);
        }
        Ok(shape)
    }
}

impl SeqReconciler for ListBuilder<'_> {
    type Error = NoShape;
    type ItemIter<'a>
        = iter::Empty<am::ValueRef<'a>>
    where
        Self: 'a;

    fn items(&self) -> Self::ItemIter<'_> {
        iter::empty()
    }

    fn get(&self, _: usize) -> Result<Option<am::Value<'_>>, NoShape> {
        Ok(None)
    }

    fn hydrate_item_key<'a, R: Reconcile>(&self, _: usize) -> Result<LoadKey<R::Key<'a>>, NoShape> {
        self.probe.inspect(|probe| probe.is_vec.set(true));
        Ok(LoadKey::KeyNotFound)
    }

    fn insert<R: Reconcile>(&mut self, index: usize, value: R) -> Result<(), NoShape> {
        let shape = self.shape_of(&value)?;
        self.items.insert(index.min(self.items.len()), shape);
        Ok(())
    }

    fn set<R: Reconcile>(&mut self, index: usize, value: R) -> Result<(), NoShape> {
        self.delete(index)?;
        self.insert(index, value)
    }

    fn delete(&mut self, index: usize) -> Result<(), NoShape> {
        if index < self.items.len() {
            self.items.remove(index);
        }
        Ok(())
    }

    fn len(&self) -> Result<usize, NoShape> {
        Ok(self.items.len() + usize::from(self.probe.is_some()))
    }
}

impl TextReconciler for &mut Shape {
    type Error = NoShape;

    fn splice<S: AsRef<str>>(&mut self, at: usize, delete: isize, new: S) -> Result<(), NoShape> {
        let Shape::Text(text) = self else { return Ok(()) };
        let byte = |index| text.char_indices().nth(index).map_or(text.len(), |(byte, _)| byte);
        let range = byte(at)..byte(at.saturating_add_signed(delete.max(0)));
        text.replace_range(range, new.as_ref());
        Ok(())
    }

    fn heads(&self) -> &[ChangeHash] {
        &[]
    }

    fn update<S: AsRef<str>>(&mut self, text: S) -> Result<(), NoShape> {
        **self = Shape::Text(text.as_ref().to_owned());
        Ok(())
    }
}

impl CounterReconciler for &mut Shape {
    type Error = NoShape;

    fn increment(&mut self, by: i64) -> Result<(), NoShape> {
        if let Shape::Increment(sum) | Shape::Scalar(Scalar::Counter(sum)) = self {
            *sum = sum.saturating_add(by);
        }
        Ok(())
    }

    fn set(&mut self, value: i64) -> Result<(), NoShape> {
        **self = Shape::Scalar(Scalar::Counter(value));
        Ok(())
    }
}
