//! Writing the items of a list.

use std::vec;

use automerge as am;
use autosurgeon::{
    Reconcile,
    reconcile::{LoadKey, SeqReconciler},
};

use super::{Place, Result, WriteError, Writer, map::to_value_ref};
use crate::documents::proto::{
    content::ObjId,
    edit::EditError,
    migration::Gaps,
    typed::{
        align::align,
        merged::{JoinedList, Shown, Twins},
        reader::to_automerge,
        shape::Shape,
    },
};

/// An item: the number of its twin, and its index in `list` unless it has been written since.
type Entry = (usize, Option<usize>);

pub(in super::super) struct ListWriter<'a, 'e> {
    writer: Writer<'a, 'e>,
    list: JoinedList,
    /// The current items, from the first write on.
    entries: Option<Vec<Entry>>,
    /// For a `Vec` that is matched by content: whether the document has each of its items. The
    /// `Vec` is told that the list is empty, so that it inserts all items in order.
    is_matched: Option<Vec<bool>>,
}

impl<'a, 'e> ListWriter<'a, 'e> {
    pub(super) fn new(
        writer: Writer<'a, 'e>,
        twins: &Twins,
        keyless: Option<Vec<Shape>>,
    ) -> Result<Self> {
        let list = JoinedList::of(&writer.edit.view()?, twins)?;
        let mut this = Self { writer, list, entries: None, is_matched: None };
        if let Some(items) = keyless {
            this.delete_unmatched(&items)?;
        }
        Ok(this)
    }

    fn delete_unmatched(&mut self, items: &[Shape]) -> Result<()> {
        let none = Gaps::new();
        let gaps = self.writer.context.defaults.as_ref().map_or(&none, |all| &all.gaps);
        let view = self.writer.edit.view()?;
        let mut old = Vec::new();
        for index in 0..self.list.open() {
            let shown = self.list.get(&view, index)?.ok_or(EditError::OutOfRange)?;
            old.push(shown.content(&view, gaps)?);
        }
        let origins = align(&old, items);
        let matched: Vec<_> = origins.iter().flatten().collect();
        for index in (0..old.len()).rev().filter(|index| matched.binary_search(&index).is_err()) {
            self.delete(index)?;
        }
        self.is_matched = Some(origins.iter().map(Option::is_some).collect());
        Ok(())
    }

    /// Returns the current items. The first call deletes what twins repeat, so that the twins have
    /// only these.
    fn entries(&mut self) -> Result<&mut Vec<Entry>> {
        let list = &self.list;
        if self.entries.is_none() && list.is_open() {
            self.writer.tidy(|edit| {
                let mut repeated = list.repeated.iter().rev();
                Ok(repeated.try_for_each(|(twin, index)| edit.delete(list.twin(*twin), *index))?)
            })?;
        }
        let unwritten = || list.items().iter().map(|(twin, index)| (*twin, Some(*index))).collect();
        Ok(self.entries.get_or_insert_with(unwritten))
    }

    /// Returns a twin, and the index in it that a position among `entries` has.
    fn in_twin(&self, twin: usize, index: usize) -> (ObjId, usize) {
        let entries = self.entries.as_deref().unwrap_or_default();
        (self.list.twin(twin), index - entries.partition_point(|(other, _)| *other < twin))
    }

    fn shown(&self, index: usize) -> Result<Option<Shown>> {
        let view = self.writer.edit.view()?;
        Ok(match self.entries.as_ref().map(|entries| entries.get(index).copied()) {
            None => self.list.get(&view, index)?,
            Some(None) => None,
            Some(Some((twin, Some(stored)))) => Shown::of(&view, self.list.values((twin, stored)))?,
            Some(Some((twin, None))) => {
                let (list, index) = self.in_twin(twin, index);
                Shown::of(&view, &view.conflicts(list, index)?)?
            }
        })
    }

    fn count(&self) -> usize {
        self.entries.as_ref().map_or_else(|| self.list.open(), Vec::len)
    }

    fn place(&mut self, index: usize) -> Result<Place> {
        let (twin, _) = *self.entries()?.get(index).ok_or(EditError::OutOfRange)?;
        let (object, in_twin) = self.in_twin(twin, index);
        Ok(Place { object, prop: in_twin.into(), shown: self.shown(index)?, rivals: Vec::new() })
    }

    /// Inserts an item into the twin of the item before it.
    fn insert_new(&mut self, index: usize, value: &impl Reconcile) -> Result<()> {
        let last_twin = self.list.last_twin();
        let entries = self.entries()?;
        if index > entries.len() {
            return Err(EditError::OutOfRange.into());
        }
        let twin = entries.get(index.saturating_sub(1)).map_or(last_twin, |(twin, _)| *twin);
        let (object, in_twin) = self.in_twin(twin, index);
        let place = Place { object, prop: in_twin.into(), shown: None, rivals: Vec::new() };
        if let Some(content) = self.writer.content_of(Some(&place), value)? {
            self.writer.edit.insert_content(object, in_twin, &content)?;
            self.entries()?.insert(index, (twin, None));
        }
        Ok(())
    }
}

impl SeqReconciler for ListWriter<'_, '_> {
    type Error = WriteError;
    type ItemIter<'a>
        = vec::IntoIter<am::ValueRef<'a>>
    where
        Self: 'a;

    /// An item that can't be read is left out. The document is broken then, and the edit fails.
    fn items(&self) -> Self::ItemIter<'_> {
        let item = |index| Some(to_value_ref(&self.shown(index).ok()??));
        (0..self.count()).filter_map(item).collect::<Vec<_>>().into_iter()
    }

    fn get(&self, index: usize) -> Result<Option<am::Value<'_>>> {
        Ok(self.shown(index)?.map(|shown| to_automerge(&shown).0))
    }

    fn hydrate_item_key<'a, R: Reconcile>(&self, index: usize) -> Result<LoadKey<R::Key<'a>>> {
        match self.shown(index)? {
            Some(shown) => self.writer.key_of::<R>(Some(&shown)),
            None => Ok(LoadKey::KeyNotFound),
        }
    }

    fn insert<R: Reconcile>(&mut self, index: usize, value: R) -> Result<()> {
        if self.is_matched.as_ref().is_some_and(|all| all.get(index) == Some(&true)) {
            if !self.writer.is_other(self.shown(index)?.as_ref(), &value)? {
                return self.set(index, value);
            }
            self.delete(index)?;
        }
        self.insert_new(index, &value)
    }

    fn set<R: Reconcile>(&mut self, index: usize, value: R) -> Result<()> {
        let place = self.place(index)?;
        self.entries()?[index].1 = None;
        self.writer.write(place, &value)
    }

    fn delete(&mut self, index: usize) -> Result<()> {
        let Place { object, prop, .. } = self.place(index)?;
        self.writer.edit.delete(object, prop)?;
        self.entries()?.remove(index);
        Ok(())
    }

    fn len(&self) -> Result<usize> {
        Ok(if self.is_matched.is_some() { 0 } else { self.count() })
    }
}
