//! Keeping the fields that a type doesn't know with their struct when it moves.
//!
//! autosurgeon moves a struct by writing its known fields elsewhere: into a new item if it has a
//! key, or else over another item. The remaining fields would be lost, or stay with the wrong item.

use std::collections::{BTreeMap, BTreeSet};

use super::reader::Trace;
use crate::documents::proto::{
    Kind, body,
    content::{Content, Node, ObjId},
    edit::{Edit, EditError},
    migration::{Gaps, Slot},
    view::{View, ViewError},
};

type Values = BTreeMap<String, Content>;

/// A map of the document, as far as the type knows it.
struct Struct {
    id: ObjId,
    /// The struct's place, unless it is an item of a list.
    slot: Option<Slot>,
    known: Values,
}

/// The unknown fields of a document before an update.
pub(super) struct UnknownFields {
    /// The object that is updated, and its twins.
    roots: Vec<ObjId>,
    fields: BTreeMap<ObjId, Values>,
    /// All structs, or none if there are no unknown fields.
    before: Vec<Struct>,
}

impl UnknownFields {
    /// Finds the fields that weren't read. The roots never move, so their fields don't matter.
    pub(super) fn find(
        view: &View<'_>,
        roots: Vec<ObjId>,
        read: &Trace,
        gaps: &Gaps,
    ) -> Result<Self, ViewError> {
        let mut unknown = Self { roots, fields: BTreeMap::new(), before: Vec::new() };
        for (map, known) in &read.keys {
            if unknown.roots.contains(map) || read.open_maps.contains(map) {
                continue;
            }
            let object = view.object(*map)?;
            for (key, values) in object.entries().filter(|(key, _)| !known.contains(*key)) {
                if let Some((node, _)) = values.last() {
                    let content = view.content_of(node.clone())?;
                    unknown.fields.entry(*map).or_default().insert(key.clone(), content);
                }
            }
        }
        if !unknown.fields.is_empty() {
            unknown.before = unknown.structs(view, gaps)?;
        }
        Ok(unknown)
    }

    /// Returns all structs but the roots, parents first.
    fn structs(&self, view: &View<'_>, gaps: &Gaps) -> Result<Vec<Struct>, ViewError> {
        let mut walk = Walk { view, gaps, unknown: &self.fields, found: Vec::new() };
        for root in &self.roots {
            let object = view.object(*root)?;
            for (key, values) in object.entries() {
                walk.visit_all(values, Some((*root, key.clone())))?;
            }
            for values in object.items() {
                walk.visit_all(values, None)?;
            }
        }
        Ok(walk.found)
    }

    /// Gives each struct that the update has moved its unknown fields.
    pub(super) fn follow(
        &self,
        edit: &mut Edit<'_>,
        written: &Trace,
        gaps: &Gaps,
    ) -> Result<(), EditError> {
        if self.fields.is_empty() {
            return Ok(());
        }
        let after = self.structs(&edit.view()?, gaps)?;
        let origins = origins(&self.before, &after, written);
        let moved: BTreeSet<_> = origins.values().collect();
        let none = Values::new();
        for Struct { id, known, .. } in &after {
            let wanted = match origins.get(id) {
                Some(origin) => self.fields.get(origin).unwrap_or(&none),
                // A new struct has taken the place of one that moved.
                None if moved.contains(id) => &none,
                None => continue,
            };
            let present = self.fields.get(id).unwrap_or(&none);
            for key in present.keys().filter(|key| !wanted.contains_key(*key)) {
                edit.delete(*id, key.as_str())?;
            }
            for (key, value) in wanted {
                if !known.contains_key(key) && present.get(key) != Some(value) {
                    edit.put_content(*id, key.as_str(), value)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns, for each struct that moved, the map that held it before. A struct is recognized by its
/// parent, by its known fields, or by its key.
fn origins(before: &[Struct], after: &[Struct], written: &Trace) -> BTreeMap<ObjId, ObjId> {
    let old: BTreeMap<_, _> = before.iter().map(|one| (one.id, &one.known)).collect();
    let new: BTreeMap<_, _> = after.iter().map(|one| (one.id, &one.known)).collect();
    let children: BTreeMap<_, _> =
        before.iter().filter_map(|one| Some((one.slot.clone()?, one.id))).collect();
    let is_changed = |one: &Struct| old.get(&one.id) != new.get(&one.id);
    let mut left: Vec<_> = before.iter().filter(|one| is_changed(one)).collect();
    // Of an item that it deletes, autosurgeon reads only the key.
    let has_key_of = |one: &Struct, gone: &Struct| {
        let is_equal = |key: &String| one.known.get(key) == gone.known.get(key);
        !old.contains_key(&one.id)
            && !new.contains_key(&gone.id)
            && one.known.keys().eq(gone.known.keys())
            && written.keys.get(&gone.id).is_some_and(|keys| keys.iter().all(is_equal))
    };
    let mut origins = BTreeMap::new();
    for one in after {
        let slot = one.slot.as_ref();
        let slot = slot.and_then(|(parent, key)| Some((*origins.get(parent)?, key.clone())));
        if let Some(origin) = slot.and_then(|slot| children.get(&slot)) {
            origins.insert(one.id, *origin);
        } else if is_changed(one) {
            // The fields of a struct that stays are edited, even if they become equal to others.
            let may_move = one.slot.is_none() || !old.contains_key(&one.id);
            let equal = left.iter().position(|other| may_move && other.known == one.known);
            if let Some(at) = equal.or_else(|| left.iter().position(|gone| has_key_of(one, gone))) {
                origins.insert(one.id, left.remove(at).id);
            }
        }
    }
    origins
}

/// A traversal that collects structs.
struct Walk<'a> {
    view: &'a View<'a>,
    gaps: &'a Gaps,
    unknown: &'a BTreeMap<ObjId, Values>,
    found: Vec<Struct>,
}

impl Walk<'_> {
    /// Visits concurrent values, and returns the known content of the last.
    fn visit_all(
        &mut self,
        values: &body::Values,
        slot: Option<Slot>,
    ) -> Result<Content, ViewError> {
        let mut content = Content::map();
        for (node, _) in values {
            content = self.visit(node.clone(), slot.clone())?;
        }
        Ok(content)
    }

    /// Returns a node's known content. Recursion is bounded by the nesting limit.
    fn visit(&mut self, node: Node, slot: Option<Slot>) -> Result<Content, ViewError> {
        let id = match node {
            Node::Object(Kind::Map, id) => id,
            Node::Object(Kind::List, list) => {
                let list = self.view.object(list)?;
                let items = list.items().iter().map(|item| self.visit_all(item, None));
                return items.collect::<Result<_, _>>().map(Content::List);
            }
            Node::Object(Kind::Text, text) => {
                return Ok(Content::Text(self.view.object(text)?.text().to_owned()));
            }
            node => return self.view.content_of(node),
        };
        let at = self.found.len();
        self.found.push(Struct { id, slot, known: Values::new() });
        let absent = self.gaps.range((id, String::new())..).take_while(|((map, _), _)| *map == id);
        let mut known: Values =
            absent.map(|((_, key), gap)| (key.clone(), gap.default.clone())).collect();
        for (key, values) in self.view.object(id)?.entries() {
            if !self.unknown.get(&id).is_some_and(|fields| fields.contains_key(key)) {
                known.insert(key.clone(), self.visit_all(values, Some((id, key.clone())))?);
            }
        }
        self.found[at].known.clone_from(&known);
        Ok(Content::Map(known))
    }
}
