//! Showing objects that were created twice as one.
//!
//! Two devices that are apart may each create a list under the same key. Automerge keeps both, and
//! shows the *winner*. Here they are *twins*, and are joined when they are read. Nothing is copied,
//! so all replicas agree without a further write.
//!
//! | twins | are shown |
//! |---|---|
//! | lists, texts | one after the other, without the others' defaults, or what they all began with |
//! | maps | key by key, where a blank value gives way to any other |
//! | structs | like maps, unless they began with different values or as different variants |
//! | tuples, counters, replacements of an object | as the winner alone |
//!
//! A document doesn't say what is a struct or a tuple. But those never ask for their keys or their
//! length, so a map or list is *closed* until it is asked.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use crate::documents::proto::{
    Kind,
    body::{Object, Values},
    content::{Content, Node, ObjId, OpRef, Scalar},
    creation::Creation,
    migration::Gaps,
    view::{View, ViewError},
};

/// Objects of one kind that were created at the same place.
#[derive(Clone, Debug)]
pub(in super::super) struct Twins {
    pub(super) kind: Kind,
    pub(super) winner: ObjId,
    /// Sorted by operation.
    pub(super) others: Vec<ObjId>,
}

impl Twins {
    pub(super) const ROOT: Self = Self::alone(Kind::Map, ObjId::Root);

    pub(super) const fn alone(kind: Kind, winner: ObjId) -> Self {
        Self { kind, winner, others: Vec::new() }
    }

    /// Returns all of them, the winner last.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = ObjId> {
        self.others.iter().copied().chain([self.winner])
    }
}

/// What a type sees at a key or index.
#[derive(Clone, Debug)]
pub(in super::super) enum Shown {
    Scalar(Scalar),
    Object(Twins),
}

impl Shown {
    /// Returns what is shown for the values at one place.
    pub(super) fn of(view: &View<'_>, values: &Values) -> Result<Option<Self>, ViewError> {
        values.last().map(|(winner, _)| Self::among(view, winner, values)).transpose()
    }

    fn among<'a>(
        view: &View<'_>,
        winner: &Node,
        all: impl IntoIterator<Item = &'a (Node, OpRef)>,
    ) -> Result<Self, ViewError> {
        let mut twins = match *winner {
            Node::Scalar(ref value) => return Ok(Self::Scalar(value.clone())),
            Node::Object(kind, winner) => Twins::alone(kind, winner),
        };
        for (node, _) in all {
            if let Node::Object(kind, other) = *node
                && kind == twins.kind
                && other != twins.winner
                && !view.creation(other)?.is_replacement
                && !view.creation(twins.winner)?.is_replacement
            {
                twins.others.push(other);
            }
        }
        twins.others.sort_unstable();
        Ok(Self::Object(twins))
    }

    /// Returns the entire content, with the defaults of absent fields. Recursion is bounded by the
    /// nesting limit.
    pub(super) fn content(&self, view: &View<'_>, gaps: &Gaps) -> Result<Content, ViewError> {
        let twins = match self {
            Self::Scalar(value) => return Ok(value.clone().into()),
            Self::Object(twins) => twins,
        };
        Ok(match twins.kind {
            Kind::Text => Content::Text(JoinedText::of(view, twins)?.text()),
            Kind::List => {
                let list = JoinedList::of(view, twins)?;
                let items = (0..list.open()).filter_map(|index| list.get(view, index).transpose());
                let items = items.map(|item| item?.content(view, gaps));
                Content::List(items.collect::<Result<_, _>>()?)
            }
            Kind::Map => {
                let map = JoinedMap::of(view, twins)?;
                let absent = gaps.range((twins.winner, String::new())..);
                let absent = absent.take_while(|((map, _), _)| *map == twins.winner);
                let mut entries: BTreeMap<_, _> =
                    absent.map(|((_, key), gap)| (key.clone(), gap.default.clone())).collect();
                for key in map.open() {
                    if let Some((_, shown)) = map.get(view, key)? {
                        entries.insert(key.to_owned(), shown.content(view, gaps)?);
                    }
                }
                Content::Map(entries)
            }
        })
    }
}

/// Returns the value that is shown among those that twin maps have at a key, and its holder.
pub(in super::super) fn choose<'a>(
    holders: impl Iterator<Item = (ObjId, &'a Values)>,
) -> Option<(ObjId, &'a (Node, OpRef))> {
    let is_blank = |node: &Node| matches!(node, Node::Scalar(value) if value.is_blank());
    let winners = holders.filter_map(|(holder, values)| Some((holder, values.last()?)));
    winners.max_by_key(|(_, (node, op))| (!is_blank(node), *op))
}

#[derive(Debug)]
struct MapTwin {
    id: ObjId,
    object: Arc<Object>,
    /// Whether it is joined also while the map is closed.
    is_same_struct: bool,
}

/// Twin maps, as they were when this was made.
#[derive(Debug)]
pub(super) struct JoinedMap {
    /// The winner first.
    twins: Vec<MapTwin>,
    is_open: Cell<bool>,
}

/// Whether two maps began as the same struct: with a key in common, and without two values that
/// contradict each other.
fn is_same_struct(one: &Creation, other: &Creation) -> bool {
    let shared = one.fields.iter().filter_map(|(key, one)| Some((one, other.fields.get(key)?)));
    let mut shared = shared.peekable();
    let is_akin = shared.peek().is_some() || one.fields.is_empty() || other.fields.is_empty();
    is_akin
        && shared.all(|pair| match pair {
            (Some(one), Some(other)) => one.is_same(other) || one.is_blank() || other.is_blank(),
            _ => true,
        })
}

impl JoinedMap {
    pub(super) fn of(view: &View<'_>, all: &Twins) -> Result<Self, ViewError> {
        let mut twins = Vec::<MapTwin>::new();
        for id in all.all().rev() {
            let mut fits = true;
            for joined in twins.iter().filter(|twin| twin.is_same_struct) {
                fits &= is_same_struct(&*view.creation(id)?, &*view.creation(joined.id)?);
            }
            twins.push(MapTwin { id, object: view.object(id)?, is_same_struct: fits });
        }
        Ok(Self { twins, is_open: Cell::new(false) })
    }

    pub(super) fn winner(&self) -> ObjId {
        self.twins[0].id
    }

    fn joined(&self) -> impl Iterator<Item = &MapTwin> {
        self.twins.iter().filter(|twin| twin.is_same_struct || self.is_open.get())
    }

    /// Returns the twins that are joined.
    pub(super) fn members(&self) -> impl Iterator<Item = ObjId> {
        self.joined().map(|twin| twin.id)
    }

    /// Returns the keys.
    pub(super) fn keys(&self) -> BTreeSet<&str> {
        self.joined().flat_map(|twin| twin.object.entries()).map(|(key, _)| &**key).collect()
    }

    /// Joins all twins, and returns the keys.
    pub(super) fn open(&self) -> BTreeSet<&str> {
        self.is_open.set(true);
        self.keys()
    }

    /// Returns the twins that have a key, with their values.
    pub(super) fn holders(&self, key: &str) -> impl Iterator<Item = (ObjId, &Values)> {
        self.joined().filter_map(move |twin| Some((twin.id, twin.object.at_key(key)?)))
    }

    /// Returns what is shown at a key, and the twin that holds it.
    pub(super) fn get(
        &self,
        view: &View<'_>,
        key: &str,
    ) -> Result<Option<(ObjId, Shown)>, ViewError> {
        let Some((holder, (winner, _))) = choose(self.holders(key)) else { return Ok(None) };
        let all = self.holders(key).flat_map(|(_, values)| values);
        Ok(Some((holder, Shown::among(view, winner, all)?)))
    }
}

/// An item of twin lists: the twin's number, and the index in that twin.
pub(super) type Item = (usize, usize);

/// Twin lists, as they were when this was made.
#[derive(Debug)]
pub(super) struct JoinedList {
    /// The winner last.
    twins: Vec<(ObjId, Arc<Object>)>,
    shown: Vec<Item>,
    /// The items that are left out, since they would repeat a default or another twin's beginning.
    pub(super) repeated: Vec<Item>,
    is_open: Cell<bool>,
}

/// Whether a value is as its object's creation left it. Recursion is bounded by the nesting limit.
fn is_initial(view: &View<'_>, creation: &Creation, values: &Values) -> Result<bool, ViewError> {
    let [(node, op)] = &values[..] else { return Ok(false) };
    let mut is_same = creation.includes(*op);
    match *node {
        Node::Object(Kind::Text, text) if is_same => {
            is_same = view.elements(text)?.into_iter().all(|op| creation.includes(op));
        }
        Node::Object(_, object) if is_same => {
            for values in view.object(object)?.values() {
                is_same &= is_initial(view, creation, values)?;
            }
        }
        // Increments leave no trace in a counter's operation.
        Node::Scalar(Scalar::Counter(count)) => is_same &= count == 0,
        _ => {}
    }
    Ok(is_same)
}

/// Returns, for each twin, whether its initial content is left out.
fn repeats<T: PartialEq>(
    view: &View<'_>,
    twins: &Twins,
    initial: &[T],
) -> Result<Vec<bool>, ViewError> {
    let is_repeated = |(number, other): (usize, &ObjId)| {
        Ok(view.creation(*other)?.is_default || initial[number + 1..].contains(&initial[number]))
    };
    twins.others.iter().enumerate().map(is_repeated).chain([Ok(false)]).collect()
}

impl JoinedList {
    pub(super) fn of(view: &View<'_>, all: &Twins) -> Result<Self, ViewError> {
        let twins: Vec<_> =
            all.all().map(|id| Ok((id, view.object(id)?))).collect::<Result<_, ViewError>>()?;
        let items = twins.iter().enumerate().flat_map(|(number, (_, list))| {
            (0..list.items().len()).map(move |index| (number, index))
        });
        let shown = items.collect();
        let mut list = Self { twins, shown, repeated: Vec::new(), is_open: Cell::new(false) };
        if !all.others.is_empty() {
            list.leave_out_repetitions(view, all)?;
        }
        Ok(list)
    }

    fn leave_out_repetitions(&mut self, view: &View<'_>, all: &Twins) -> Result<(), ViewError> {
        let mut contents = vec![Vec::new(); self.twins.len()];
        for &(number, index) in &self.shown {
            let (id, list) = &self.twins[number];
            let values = &list.items()[index];
            if is_initial(view, &*view.creation(*id)?, values)? {
                contents[number].push(view.content_of(values[0].0.clone())?);
                self.repeated.push((number, index));
            }
        }
        let repeats = repeats(view, all, &contents)?;
        self.repeated.retain(|(number, _)| repeats[*number]);
        self.shown.retain(|item| self.repeated.binary_search(item).is_err());
        Ok(())
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    /// Joins all twins, and returns the length.
    pub(super) fn open(&self) -> usize {
        self.is_open.set(true);
        self.shown.len()
    }

    /// Returns the number of the winner among the twins.
    pub(super) const fn last_twin(&self) -> usize {
        self.twins.len() - 1
    }

    pub(super) fn twin(&self, number: usize) -> ObjId {
        self.twins[number].0
    }

    pub(super) fn items(&self) -> &[Item] {
        let is_left_out = |(number, _): &Item| !self.is_open() && *number < self.last_twin();
        &self.shown[self.shown.partition_point(is_left_out)..]
    }

    pub(super) fn values(&self, (number, index): Item) -> &Values {
        &self.twins[number].1.items()[index]
    }

    pub(super) fn get(&self, view: &View<'_>, index: usize) -> Result<Option<Shown>, ViewError> {
        self.items().get(index).map_or(Ok(None), |item| Shown::of(view, self.values(*item)))
    }
}

/// One of twin texts.
#[derive(Debug)]
pub(super) struct TextTwin {
    pub(super) id: ObjId,
    pub(super) shown: String,
    /// The positions that are left out, in the document's unit and in ascending order.
    pub(super) repeated: Vec<Range<usize>>,
}

/// Twin texts, the winner last.
#[derive(Debug)]
pub(super) struct JoinedText(pub(super) Vec<TextTwin>);

impl JoinedText {
    pub(super) fn of(view: &View<'_>, all: &Twins) -> Result<Self, ViewError> {
        let mut twins = Vec::new();
        for id in all.all() {
            let shown = view.object(id)?.text().to_owned();
            twins.push(TextTwin { id, shown, repeated: Vec::new() });
        }
        if all.others.is_empty() {
            return Ok(Self(twins));
        }
        let mut marked = Vec::<Vec<(char, bool)>>::new();
        for twin in &twins {
            let creation = view.creation(twin.id)?;
            let is_initial = view.elements(twin.id)?.into_iter().map(|op| creation.includes(op));
            // A hostile element may hold several characters, which then count as later ones.
            marked
                .push(twin.shown.chars().zip(is_initial.chain(std::iter::repeat(false))).collect());
        }
        let initial = |text: &Vec<(char, bool)>| -> String {
            text.iter().filter_map(|(char, is_initial)| is_initial.then_some(char)).collect()
        };
        let repeats = repeats(view, all, &marked.iter().map(initial).collect::<Vec<_>>())?;
        for ((twin, text), is_repeated) in twins.iter_mut().zip(marked).zip(repeats) {
            if is_repeated {
                twin.leave_out(view, &text);
            }
        }
        Ok(Self(twins))
    }

    pub(super) fn text(&self) -> String {
        self.0.iter().map(|twin| &*twin.shown).collect()
    }
}

impl TextTwin {
    /// Leaves out the marked characters.
    fn leave_out(&mut self, view: &View<'_>, text: &[(char, bool)]) {
        self.shown.clear();
        let mut start = 0;
        for run in text.chunk_by(|one, other| one.1 == other.1) {
            let chars: String = run.iter().map(|(char, _)| char).collect();
            let end = start + view.unit().of_str(&chars);
            if run[0].1 {
                self.repeated.push(start..end);
            } else {
                self.shown.push_str(&chars);
            }
            start = end;
        }
    }
}
