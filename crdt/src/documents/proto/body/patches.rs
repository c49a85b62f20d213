//! Computing the patches for a batch of remote changes.
//!
//! Automerge has its own patch log, but a copy maintained from those patches diverged in three
//! cases: several changes in a batch touching the same location, incremented counters, and text
//! blocks. This module instead compares the visible state before and after the batch, at the
//! locations that it writes to. That takes O(log document) per map key and O(object) per list or
//! text, like applying the batch.
//!
//! An object that becomes visible, new or not, is reported with its entire content.

mod text;

use std::collections::{BTreeMap, BTreeSet};

use text::{Element, Text, marks};

use super::{Body, Broken};
use crate::documents::proto::{
    Action, Change, Key, Kind, ObjectId, OpId,
    content::{Node, ObjId, OpRef, PLACEHOLDER, Prop, Scalar},
    diff::{self, Step},
    patch::{Patch, PatchAction},
    view::{View, ViewError},
};

/// The locations that changes write to.
#[derive(Clone, Debug, Default)]
pub(super) struct Touched {
    maps: BTreeMap<ObjId, BTreeSet<String>>,
    /// Lists and texts, with the list elements that are written to.
    sequences: BTreeMap<ObjId, BTreeSet<OpRef>>,
}

impl Touched {
    pub(super) fn objects(&self) -> impl Iterator<Item = ObjId> {
        self.maps.keys().chain(self.sequences.keys()).copied()
    }

    pub(super) fn add(&mut self, change: &Change<'_>) {
        let name = |op: OpId| OpRef { counter: op.counter, actor: change.actor_of(op) };
        for row in &change.rows {
            let object = match row.object {
                ObjectId::Root => ObjId::Root,
                ObjectId::Made(made) => ObjId::Made(name(made)),
            };
            match (row.key, row.action) {
                (Key::Map(key), _) => {
                    let keys = self.maps.entry(object).or_default();
                    if !keys.contains(key) {
                        keys.insert(key.into());
                    }
                }
                (
                    Key::Element(element),
                    Action::Set(_) | Action::Make(_) | Action::Increment(_),
                ) if !row.insert => {
                    self.sequences.entry(object).or_default().insert(name(element));
                }
                (Key::Head | Key::Element(_), _) => {
                    self.sequences.entry(object).or_default();
                }
            }
        }
    }
}

/// Returns all locations that are visible in either of two versions of a document.
pub(super) fn all_visible(one: &View<'_>, other: &View<'_>) -> Result<Touched, Broken> {
    let mut touched = Touched::default();
    for view in [one, other] {
        let mut open = vec![ObjId::Root];
        while let Some(object) = open.pop() {
            let mut nodes = Vec::new();
            match or_default(view.kind(object).map(Some))? {
                Some(Kind::Map) => {
                    let keys = touched.maps.entry(object).or_default();
                    for key in or_default(view.keys(object))? {
                        nodes.extend(or_default(view.get(object, key.as_str()))?);
                        keys.insert(key);
                    }
                }
                Some(Kind::List) => {
                    let items = or_default(view.tagged_items(object))?;
                    let elements = touched.sequences.entry(object).or_default();
                    elements.extend(items.iter().map(|(_, op)| *op));
                    nodes.extend(items.into_iter().map(|(node, _)| node));
                }
                Some(Kind::Text) => {
                    touched.sequences.entry(object).or_default();
                    let text = Text::of(view, object)?;
                    let blocks = text.elements.iter().filter_map(Element::block);
                    nodes.extend(blocks.map(|block| Node::Object(Kind::Map, block)));
                }
                None => {}
            }
            open.extend(nodes.iter().filter_map(Node::object));
        }
    }
    Ok(touched)
}

/// The winning value at a location, its operation, and whether it has conflicts.
#[derive(Clone, Debug, PartialEq)]
struct Winner {
    node: Node,
    op: OpRef,
    conflict: bool,
}

/// The items of a list with their operations.
type Items = Vec<(Node, OpRef)>;

/// The visible state before a batch, at the locations that the batch writes to.
pub(super) struct Baseline {
    maps: BTreeMap<ObjId, BTreeMap<String, Option<Winner>>>,
    lists: BTreeMap<ObjId, (Items, BTreeSet<OpRef>)>,
    texts: BTreeMap<ObjId, Text>,
}

/// Treats an object that isn't visible as empty.
fn or_default<T: Default>(read: Result<T, ViewError>) -> Result<T, Broken> {
    match read {
        Err(ViewError::Broken(broken)) => Err(broken),
        other => Ok(other.unwrap_or_default()),
    }
}

fn winner(view: &View<'_>, object: ObjId, prop: Prop) -> Result<Option<Winner>, Broken> {
    let all = or_default(view.conflicts(object, prop))?;
    let conflict = all.len() > 1;
    Ok(all.into_iter().next_back().map(|(node, op)| Winner { node, op, conflict }))
}

impl Baseline {
    pub(super) fn of(body: &Body, touched: Touched) -> Result<Self, Broken> {
        Self::in_view(&body.view()?, touched)
    }

    pub(super) fn in_view(view: &View<'_>, touched: Touched) -> Result<Self, Broken> {
        let (mut maps, mut lists, mut texts) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (map, keys) in touched.maps {
            let keys = keys.into_iter().map(|key| {
                let found = winner(view, map, Prop::Key(key.clone()))?;
                Ok((key, found))
            });
            maps.insert(map, keys.collect::<Result<_, _>>()?);
        }
        for (object, elements) in touched.sequences {
            match or_default(view.kind(object).map(Some))? {
                Some(Kind::List) => {
                    lists.insert(object, (or_default(view.tagged_items(object))?, elements));
                }
                Some(Kind::Text) => {
                    texts.insert(object, Text::of(view, object)?);
                }
                // The object is new and will be reported as a whole.
                Some(Kind::Map) | None => {}
            }
        }
        Ok(Self { maps, lists, texts })
    }

    /// Returns the patches that turn this baseline into the current state of `body`.
    pub(super) fn diff(&self, body: &Body) -> Result<Vec<Patch>, Broken> {
        let view = body.view()?;
        let mut builder = PatchBuilder { view, patches: Vec::new(), reported: BTreeSet::new() };
        // An object's id is greater than its parent's, so parents come first and each path is valid
        // when its patch is applied.
        let sequences = self.lists.keys().chain(self.texts.keys());
        let objects: BTreeSet<ObjId> = self.maps.keys().chain(sequences).copied().collect();
        for object in objects {
            let Some(path) = builder.path(object)? else { continue };
            if let Some(keys) = self.maps.get(&object) {
                builder.map(object, &path, keys)?;
            } else if let Some((items, elements)) = self.lists.get(&object) {
                builder.list(object, &path, items, elements)?;
            } else if let Some(before) = self.texts.get(&object) {
                builder.text(object, &path, before)?;
            }
        }
        Ok(builder.patches)
    }
}

type Path = Vec<(ObjId, Prop)>;

struct PatchBuilder<'a> {
    view: View<'a>,
    patches: Vec<Patch>,
    /// Objects already reported with their entire content.
    reported: BTreeSet<ObjId>,
}

impl PatchBuilder<'_> {
    /// Returns the path to an object, if it is visible and not yet reported.
    fn path(&self, object: ObjId) -> Result<Option<Path>, Broken> {
        let path = or_default(self.view.path(object))?;
        let is_reported =
            |path: &Path| path.iter().any(|(around, _)| self.reported.contains(around));
        Ok(path.filter(|path| !is_reported(path) && !self.reported.contains(&object)))
    }

    fn map(
        &mut self,
        map: ObjId,
        path: &Path,
        keys: &BTreeMap<String, Option<Winner>>,
    ) -> Result<(), Broken> {
        for (key, before) in keys {
            let now = winner(&self.view, map, Prop::Key(key.clone()))?;
            let patch = |action| Patch { object: map, path: path.clone(), action };
            match (before, now) {
                (None, None) => {}
                (Some(_), None) => {
                    self.patches.push(patch(PatchAction::DeleteKey { key: key.clone() }));
                }
                (Some(before), Some(now)) if before.op == now.op => {
                    self.patches
                        .extend(diff_same_op(before, &now, Prop::Key(key.clone())).map(patch));
                }
                (_, Some(Winner { node, conflict, .. })) => {
                    let (prop, seen) = (Prop::Key(key.clone()), node.clone());
                    self.patches.push(patch(PatchAction::Put { prop, node, conflict }));
                    self.report_all(&seen)?;
                }
            }
        }
        Ok(())
    }

    fn list(
        &mut self,
        list: ObjId,
        path: &Path,
        before: &[(Node, OpRef)],
        elements: &BTreeSet<OpRef>,
    ) -> Result<(), Broken> {
        let after = or_default(self.view.tagged_items(list))?;
        let ids = |items: &[(Node, OpRef)]| items.iter().map(|(_, op)| *op).collect::<Vec<_>>();
        let steps = diff::diff(&ids(before), &ids(&after));
        let patch = |action| Patch { object: list, path: path.clone(), action };
        // Back to front, so that earlier indices stay valid.
        for step in steps.iter().rev() {
            let index = step.old.start;
            if !step.old.is_empty() {
                let length = step.old.len();
                self.patches.push(patch(PatchAction::DeleteRange { index, length }));
            }
            if !step.new.is_empty() {
                let nodes = after[step.new.clone()].iter().map(|(node, _)| (node.clone(), false));
                let nodes = nodes.collect();
                self.patches.push(patch(PatchAction::Insert { index, nodes }));
            }
        }
        let was: BTreeMap<OpRef, &Node> = before.iter().map(|(node, op)| (*op, node)).collect();
        for element in elements {
            let found = or_default(self.view.locate(list, *element))?;
            let Some((index, true)) = found else { continue };
            let prop = Prop::Index(index);
            let Some(now) = winner(&self.view, list, prop.clone())? else { continue };
            let node = was.get(&now.op).map_or(&now.node, |node| *node).clone();
            let before = Winner { node, op: now.op, conflict: false };
            self.patches.extend(diff_same_op(&before, &now, prop).map(patch));
        }
        let new = steps.into_iter().flat_map(|step| step.new);
        new.map(|index| &after[index].0).try_for_each(|node| self.report_all(node))
    }

    fn text(&mut self, text: ObjId, path: &Path, before: &Text) -> Result<(), Broken> {
        let after = Text::of(&self.view, text)?;
        let unit = self.view.unit();
        let units = |elements: &[Element]| elements.iter().map(|e| e.units(unit)).sum::<usize>();
        let steps = diff::diff(&before.elements, &after.elements);
        let patch = |action| Patch { object: text, path: path.clone(), action };
        let mut blocks = Vec::new();
        // Back to front, so that earlier indices stay valid.
        for Step { old, new } in steps.iter().rev() {
            let index = units(&before.elements[..old.start]);
            let length = units(&before.elements[old.clone()]);
            if length > 0 {
                self.patches.push(patch(PatchAction::DeleteRange { index, length }));
            }
            let mut at = index;
            let is_block = |element: &Element| element.block().is_some();
            for run in after.elements[new.clone()].chunk_by(|a, b| is_block(a) == is_block(b)) {
                let nodes: Vec<_> = run.iter().filter_map(Element::block).collect();
                let node = |block: &ObjId| (Node::Object(Kind::Map, *block), false);
                self.patches.push(patch(if nodes.is_empty() {
                    let char = |element: &Element| match element {
                        Element::Char(char) => *char,
                        Element::Block(_) => PLACEHOLDER,
                    };
                    let text = run.iter().map(char).collect();
                    // Marks are reported below.
                    PatchAction::Splice { index: at, text, marks: BTreeMap::new() }
                } else {
                    PatchAction::Insert { index: at, nodes: nodes.iter().map(node).collect() }
                }));
                blocks.extend(nodes);
                at += units(run);
            }
        }
        let marks = marks(before, &after, &steps, unit);
        if !marks.is_empty() {
            self.patches.push(patch(PatchAction::Marks(marks)));
        }
        blocks.iter().try_for_each(|block| self.report_all(&Node::Object(Kind::Map, *block)))
    }

    /// Reports the entire content of a newly visible object. Recursion is bounded by the nesting
    /// limit.
    fn report_all(&mut self, node: &Node) -> Result<(), Broken> {
        let Some(object) = node.object() else { return Ok(()) };
        let path = or_default(self.view.path(object))?;
        self.reported.insert(object);
        let (Some(path), Node::Object(kind, _)) = (path, node) else { return Ok(()) };
        match kind {
            Kind::Map => {
                let keys = or_default(self.view.keys(object))?;
                let nothing = keys.into_iter().map(|key| (key, None)).collect();
                self.map(object, &path, &nothing)
            }
            Kind::List => self.list(object, &path, &[], &BTreeSet::new()),
            Kind::Text => self.text(object, &path, &Text::default()),
        }
    }
}

/// Returns the patch, if any, for a location whose winning operation is unchanged.
fn diff_same_op(before: &Winner, now: &Winner, prop: Prop) -> Option<PatchAction> {
    match (&before.node, &now.node) {
        (Node::Scalar(Scalar::Counter(was)), Node::Scalar(Scalar::Counter(is))) if was != is => {
            Some(PatchAction::Increment { prop, by: is.wrapping_sub(*was) })
        }
        _ if now.conflict && !before.conflict => Some(PatchAction::Conflict { prop }),
        _ => None,
    }
}
