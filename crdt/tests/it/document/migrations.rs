//! Several versions of an application that share a document.

use std::collections::BTreeMap;

use aether_core::Time;
use aether_crdt::{
    document::{Counter, EditError, Hydrate, Reconcile, Template, Text},
    proto::{
        directory::Record,
        document::{ActorId, body::Body, change::derived},
        time::Wall,
    },
};
use data_encoding::HEXLOWER;

use super::device::Device;

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct V1 {
    body: Text,
    look: Look1,
    tasks: Vec<Task1>,
    done: Vec<Task1>,
    links: Vec<Link1>,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Look1 {
    font: String,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Task1 {
    #[key]
    id: u64,
    title: String,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Link1 {
    url: String,
}

/// A later version, which adds the fields `F` at each kind of place.
#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Later<F> {
    body: Text,
    look: Look<F>,
    tasks: Vec<Task<F>>,
    done: Vec<Task<F>>,
    links: Vec<Link>,
    added: F,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Look<F> {
    font: String,
    added: F,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Task<F> {
    #[key]
    id: u64,
    title: String,
    added: F,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Link {
    url: String,
    label: String,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Tags {
    tags: Vec<String>,
}

/// A field of each kind.
#[derive(Clone, Debug, PartialEq, Hydrate, Reconcile)]
struct Kinds {
    tags: Vec<String>,
    folders: Vec<Link1>,
    summary: Text,
    views: Counter,
    scores: BTreeMap<String, Vec<u64>>,
    is_pinned: bool,
    due: Option<u64>,
    shape: Shape,
}

#[derive(Clone, Debug, PartialEq, Hydrate, Reconcile)]
enum Shape {
    Circle { radius: u64 },
    Square { side: u64 },
}

impl Default for Kinds {
    fn default() -> Self {
        Self {
            tags: Vec::new(),
            folders: vec![Link1 { url: "inbox".into() }],
            summary: "né".into(),
            views: Counter::new(10),
            scores: [("first".into(), vec![1])].into(),
            is_pinned: false,
            due: None,
            shape: Shape::Circle { radius: 1 },
        }
    }
}

type V2 = Later<Tags>;
type V3 = Later<Kinds>;

impl<F> Later<F> {
    fn places(&mut self) -> [&mut F; 3] {
        [&mut self.added, &mut self.look.added, &mut self.tasks[1].added]
    }
}

fn first() -> Template {
    Template::of(&V1::default()).unwrap()
}

fn later<F: Default + Reconcile>() -> Template {
    let mut template = first().migrate(&Later::<F>::default()).unwrap();
    for path in ["tasks/*", "done/*"] {
        template = template.migrate_at(path, &Task::<F>::default()).unwrap();
    }
    template.migrate_at("links/*", &Link::default()).unwrap()
}

impl Device {
    /// Returns a device of version 1 that has written three tasks and links.
    fn old() -> Self {
        let mut old = Self::new(1, first());
        old.update(|note: &mut V1| {
            note.tasks = (0..3).map(|id| Task1 { id, title: "task".into() }).collect();
            note.links = ["a", "b", "c"].map(|url| Link1 { url: url.into() }).into();
        });
        old
    }
}

#[test]
fn defaults_are_read_and_not_written() {
    let mut new = Device::old().peer(2, later::<Kinds>());
    assert!(new.read::<V3>().places().iter().all(|added| **added == Kinds::default()));
    new.update(|_: &mut V3| {});
    assert!(new.written.is_empty());
    let fail = |note: &mut V3| {
        note.added.tags.push("never".into());
        Err::<(), _>(EditError::Custom("no".into()))
    };
    new.state.update(Time::ZERO, Wall::default(), &new.template, fail).unwrap().unwrap_err();
    new.update(|note: &mut V3| note.links[0].label = "a plain value".into());
    assert_eq!(new.written.len(), 1, "no derived change");
}

#[test]
fn concurrent_first_edits_of_each_kind_of_field_merge_at_each_place() {
    let here = |added: &mut Kinds| {
        added.tags.push("tag".into());
        added.folders[0].url = "renamed".into();
        added.summary.insert(0, '<');
        added.views.add(1);
        added.scores.insert("here".into(), vec![2]);
        added.is_pinned = true;
    };
    let there = |added: &mut Kinds| {
        added.tags.push("tag".into());
        added.folders.push(Link1::default());
        added.summary.push('>');
        added.views.add(2);
        added.scores.remove("first");
        added.due = Some(5);
        added.shape = Shape::Square { side: 2 };
    };
    for place in 0..3 {
        let mut old = Device::old();
        let mut laptop = old.peer(2, later::<Kinds>());
        old.update(|note: &mut V1| note.body.push_str("Their histories differ."));
        let mut phone = old.peer(3, later::<Kinds>());
        let mut expected: V3 = phone.read();
        here(expected.places()[place]);
        there(expected.places()[place]);
        laptop.update(|note: &mut V3| here(note.places()[place]));
        phone.update(|note: &mut V3| there(note.places()[place]));
        old.pull(&phone);
        old.pull(&laptop);
        old.update(|note: &mut V1| note.look.font = "serif".into());
        expected.look.font = "serif".into();
        laptop.pull(&phone);
        laptop.pull(&old);
        assert_eq!(laptop.read::<V3>(), expected, "place {place}");
        assert_eq!(laptop.content(), old.content());
        let settings = *old.state.body().unwrap().settings();
        let loaded = Body::load(&old.state.sleep().unwrap().file, settings).unwrap();
        loaded.make_ready();
        assert!(!loaded.is_broken());
    }
}

#[test]
fn versions_two_and_three_share_a_field() {
    for place in 0..3 {
        let old = Device::old();
        let mut second = old.peer(2, later::<Tags>());
        let mut third = old.peer(3, later::<Kinds>());
        second.update(|note: &mut V2| note.places()[place].tags.push("tag".into()));
        third.update(|note: &mut V3| note.places()[place].views.add(1));
        third.update(|note: &mut V3| note.places()[place].tags.push("tag".into()));
        second.pull(&third);
        second.update(|note: &mut V2| note.tasks.reverse());
        third.pull(&second);
        let added = third.read::<V3>().places()[place].clone();
        assert_eq!((added.tags.len(), added.views.value()), (2, 11));
    }
}

/// Makes one edit as version 1, and expects the result that version 2 would have got.
macro_rules! keeps_fields {
    ($note:ident => $edit:expr) => {{
        let mut old = Device::old();
        let mut new = old.peer(2, later::<Tags>());
        new.update(|note: &mut V2| {
            for at in [0, 2] {
                note.tasks[at].added.tags.push(at.to_string());
                note.links[at].label = at.to_string();
            }
        });
        old.pull(&new);
        old.update(|$note: &mut V1| $edit);
        let mut $note: V2 = new.read();
        $edit;
        new.pull(&old);
        assert_eq!(new.read::<V2>(), $note, "{}", stringify!($edit));
    }};
}

#[test]
fn an_old_version_keeps_unknown_fields_with_their_items() {
    keeps_fields!(note => note.tasks.reverse());
    keeps_fields!(note => drop(note.tasks.remove(0)));
    keeps_fields!(note => {
        note.tasks[0].title = "edited and moved".into();
        note.done.push(note.tasks.remove(0));
    });
    keeps_fields!(note => {
        note.tasks[2] = Default::default();
        note.tasks[2].id = 7;
    });
    keeps_fields!(note => note.links.reverse());
    keeps_fields!(note => drop(note.links.remove(0)));
    keeps_fields!(note => note.links.insert(0, Default::default()));
    keeps_fields!(note => note.links[0].url = "c".into());
}

#[test]
fn a_value_that_the_type_supplies_is_written_only_if_modified() {
    #[derive(Hydrate, Reconcile)]
    struct Lenient {
        body: Text,
        #[autosurgeon(missing = "Default::default")]
        tags: Vec<String>,
        #[autosurgeon(missing = "Default::default")]
        is_pinned: bool,
    }
    let mut laptop = Device::new(1, first());
    let mut phone = Device::new(2, first());
    laptop.update(|note: &mut Lenient| {
        note.tags.push("tax".into());
        note.is_pinned = true;
    });
    phone.update(|note: &mut Lenient| note.body.push_str("more text"));
    phone.pull(&laptop);
    let note: Lenient = phone.read();
    assert!(note.tags == ["tax"] && note.is_pinned);
    assert_eq!(laptop.written.len(), 1, "no derived change");
}

#[test]
fn deriving_overwrites_no_change_that_waits_to_be_applied() {
    let mut laptop = Device::new(1, later::<Tags>());
    laptop.update(|note: &mut V2| {
        note.body.push_str("kept");
        note.added.tags.push("tag".into());
    });
    // The edit is either accepted already, or waits for a change that the phone derives too.
    for skipped in 0..laptop.written.len() {
        let mut phone = Device::new(2, later::<Tags>());
        phone.receive(&laptop.written[skipped..]);
        phone.update(|note: &mut V2| note.added.tags.push("tag".into()));
        let note: V2 = phone.read();
        assert_eq!((note.body.as_str(), note.added.tags.len()), ("kept", 2));
    }
}

#[test]
fn an_added_field_can_be_undone_deleted_and_written_again() {
    let mut device = Device::new(1, Template::empty().migrate(&Tags::default()).unwrap());
    device.update(|note: &mut Tags| note.tags.push("undone".into()));
    assert!(device.state.undo(Time::ZERO, Wall::default()).unwrap().unwrap());
    assert_eq!(device.state.view().unwrap().hydrate::<Tags>().unwrap(), Tags::default());
    device.update(|all: &mut BTreeMap<String, Vec<String>>| all.clear());
    device.update(|note: &mut Tags| note.tags.push("again".into()));
    assert_eq!(device.read::<Tags>().tags, ["again"]);
}

#[test]
fn items_leave_most_actors_to_authors() {
    #[derive(Default, Hydrate, Reconcile)]
    struct Items<T> {
        items: Vec<T>,
    }
    let mut old = Device::new(1, Template::of(&Items::<Link1>::default()).unwrap());
    old.update(|all: &mut Items<Link1>| all.items.resize(1_030, Link1::default()));
    let mut new =
        old.peer(2, old.template.clone().migrate_at("items/*", &Tags::default()).unwrap());
    new.migrate();
    let is_derived = |(_, change): &&(ActorId, Vec<u8>)| derived::actor(change).is_some();
    assert_eq!(new.written.iter().filter(is_derived).count(), 1_022);
    assert_eq!(new.state.view().unwrap().hydrate::<Items<Tags>>().unwrap().items.len(), 1_030);
}

#[test]
fn a_migration_needs_a_struct_without_nan() {
    assert!(first().migrate(&7_u64).is_err());
    assert!(first().migrate(&Shape::Circle { radius: 1 }).is_err());
    assert!(first().migrate(&Look { font: String::new(), added: f64::NAN }).is_err());
}

#[test]
fn derived_changes_are_stable_and_bound_to_their_actors() {
    let template = Template::empty().migrate(&Look::<Kinds>::default()).unwrap();
    let mut device = Device::new(1, template);
    device.migrate();
    let heads = device.state.body().unwrap().heads().unwrap();
    let heads: Vec<_> = heads.iter().map(|head| HEXLOWER.encode(&head.0[..4])).collect();
    assert_eq!(heads.join(" "), "539734df 6b28f75d 763a673f e7aa1cfa fed704b0 ffbe20d3");
    for (actor, change) in &device.written {
        assert_eq!(derived::read_op(&derived::write_op(change)), Some((*actor, &change[..])));
        // The decoder checks the bytes before these, which are the chunk's header.
        for at in 11..change.len() {
            let mut altered = change.clone();
            altered[at] ^= 1;
            assert_eq!(derived::actor(&altered), None, "byte {at}");
        }
    }
}

#[test]
fn records_are_stable() {
    let mut record = Record::new("a", None);
    record.generation = 2;
    assert_eq!(HEXLOWER.encode(&record.encode()), "0100000002000000000061");
    assert_eq!(
        HEXLOWER.encode(&record.key()),
        "6b56efb31adf441d4d574999abe04574eea46785b1e07e52e05d3c92d4ce4508"
    );
    let record = Record::new("diary", first().change());
    assert_eq!(Record::decode(&record.encode()), Some(record));
}
