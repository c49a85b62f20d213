//! What two devices write while they are apart is shown after they meet, or is reported.

use std::{collections::BTreeMap, fmt::Debug};

use aether_core::Time;
use aether_crdt::{
    document::{
        Content, Counter, EditError, HiddenCause, HiddenEdit, Hydrate, MovableList, Reconcile,
        Template, Text,
    },
    proto::time::Wall,
};

use super::device::Device;

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Root<T> {
    field: T,
}

fn read<T: Hydrate>(device: &Device) -> (T, Vec<HiddenEdit>) {
    let view = device.state.view().unwrap();
    let (Root { field }, hidden) = view.hidden_from(&device.template).unwrap();
    (field, hidden)
}

fn edit<T: Hydrate + Reconcile>(device: &mut Device, modify: impl FnOnce(&mut T)) {
    device.update(|root: &mut Root<T>| modify(&mut root.field));
}

fn pair(initial: impl Reconcile) -> [Device; 2] {
    let template = Template::of(&Root { field: initial }).unwrap();
    [1, 2].map(|number| Device::new(number, template.clone()))
}

/// Lets two devices meet. Returns what both read, which an update that modifies nothing leaves.
fn meet<T>([one, other]: &mut [Device; 2]) -> (T, Vec<HiddenEdit>)
where
    T: Hydrate + Reconcile + PartialEq + Debug,
{
    one.pull(other);
    other.pull(one);
    let written = one.written.len();
    edit(one, |_: &mut T| {});
    assert_eq!(one.written.len(), written, "an unchanged value was written");
    assert_eq!(read::<T>(one), read::<T>(other));
    read(one)
}

/// Has two devices each create a value at one key.
fn create_twice<T>(values: [T; 2]) -> ([Device; 2], T, Vec<HiddenEdit>)
where
    T: Hydrate + Reconcile + PartialEq + Debug,
{
    let mut devices = pair(BTreeMap::<String, T>::new());
    for (device, value) in devices.iter_mut().zip(values) {
        edit(device, |all: &mut BTreeMap<String, T>| drop(all.insert("key".into(), value)));
    }
    let (mut all, hidden) = meet::<BTreeMap<String, T>>(&mut devices);
    (devices, all.remove("key").unwrap(), hidden)
}

/// Expects two values to be joined, and each of some others to be written over them and read back.
fn assert_joined<T>(values: [T; 2], expected: &T, later: &[T])
where
    T: Hydrate + Reconcile + PartialEq + Debug + Clone,
{
    for later in later {
        let (mut devices, joined, hidden) = create_twice(values.clone());
        assert_eq!((&joined, &hidden[..]), (expected, &[][..]));
        let all = BTreeMap::from([("key".to_owned(), later.clone())]);
        edit(&mut devices[0], |value| *value = all.clone());
        assert_eq!(meet(&mut devices), (all, Vec::new()));
    }
}

fn texts(all: &[&str]) -> Vec<Text> {
    all.iter().copied().map(Text::from).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Day {
    weather: String,
    entries: Vec<Text>,
}

fn day(weather: &str, entries: &[&str]) -> Day {
    Day { weather: weather.into(), entries: texts(entries) }
}

#[test]
fn lists_texts_maps_and_structs_that_are_created_twice_are_joined() {
    let lists = [vec![], vec![2], vec![0, 1, 9, 2, 3, 4], vec![3, 2, 1]];
    assert_joined([vec![1_u64, 2], vec![3]], &vec![1, 2, 3], &lists);
    let later = texts(&["", "é", "<né|ö>", "nö", "xyz"]);
    assert_joined::<Text>(["né".into(), "ö".into()], &"néö".into(), &later);
    let map = |entries: &[(&str, &[u64])]| -> BTreeMap<String, Vec<u64>> {
        entries.iter().map(|(key, items)| ((*key).to_owned(), items.to_vec())).collect()
    };
    assert_joined(
        [map(&[("a", &[1]), ("b", &[2])]), map(&[("a", &[3]), ("c", &[4])])],
        &map(&[("a", &[1, 3]), ("b", &[2]), ("c", &[4])]),
        &[map(&[]), map(&[("a", &[1, 5]), ("d", &[6])])],
    );
    for weathers in [["sun", ""], ["", "sun"], ["sun", "sun"]] {
        assert_joined(
            [day(weathers[0], &["run"]), day(weathers[1], &["swim"])],
            &day("sun", &["run", "swim"]),
            &[day("", &["swim"]), day("rain", &["run far", "swim", "eat"])],
        );
    }
}

#[test]
fn an_equal_beginning_is_shown_once_and_stays_deleted() {
    let list = texts(&["inbox"]);
    assert_joined([list.clone(), list.clone()], &list, &[texts(&[]), texts(&["inbox!", "b"])]);
    let text = Text::from("Dear diary");
    assert_joined([text.clone(), text.clone()], &text, &texts(&["", "Dear diary, hello"]));
}

#[test]
fn fields_whose_defaults_differ_keep_both_edits_and_one_default() {
    let mut devices = [(1, "inbox"), (2, "todo")].map(|(number, default)| {
        let defaults = Root { field: vec![default.to_owned()] };
        Device::new(number, Template::empty().migrate(&defaults).unwrap())
    });
    for (device, tag) in devices.iter_mut().zip(["one", "other"]) {
        edit(device, |tags: &mut Vec<String>| tags.push(tag.into()));
    }
    let (mut tags, hidden) = meet::<Vec<String>>(&mut devices);
    assert_eq!((tags.len(), hidden), (3, Vec::new()), "{tags:?}");
    tags.retain(|tag| tag.starts_with('o'));
    assert_eq!(tags.len(), 2);
}

/// Expects the second value to be shown, and the first to be reported until it is discarded.
fn assert_reported<T>(values: [T; 2], excerpt: &str)
where
    T: Hydrate + Reconcile + PartialEq + Debug + Clone,
{
    let (mut devices, shown, hidden) = create_twice(values.clone());
    assert_eq!(shown, values[1]);
    let [hidden] = &hidden[..] else { panic!("{hidden:?}") };
    assert_eq!(
        hidden.to_string(),
        format!("\"field/key\" was created twice, and held {excerpt:?}")
    );
    let discard = devices[0].state.edit(Time::ZERO, Wall::default(), |edit| edit.discard(hidden));
    discard.unwrap().unwrap();
    devices[0].settle();
    assert_eq!(meet(&mut devices), (BTreeMap::from([("key".to_owned(), shown)]), Vec::new()));
}

#[test]
fn what_is_created_twice_and_cannot_be_joined_is_reported() {
    #[derive(Clone, Debug, PartialEq, Hydrate, Reconcile)]
    enum Figure {
        Circle(u64),
        Square(u64),
    }
    #[derive(Clone, Debug, PartialEq, Hydrate, Reconcile)]
    struct Point(u64, u64);

    assert_reported([day("sun", &["run"]), day("rain", &["read"])], "run, sun");
    assert_reported([Figure::Circle(1), Figure::Square(2)], "1");
    assert_reported([Point(1, 2), Point(3, 4)], "1, 2");
    assert_reported([Counter::new(1), Counter::new(1)], "1");
}

#[test]
fn untyped_readers_are_told_of_all_that_is_created_twice() {
    let ([device, _], ..) = create_twice([vec![1_u64], vec![2]]);
    let hidden = device.state.view().unwrap().hidden_edits().unwrap();
    assert_eq!(hidden.len(), 1);
    assert_eq!(hidden[0].content, Content::List(vec![1_u64.into()]));
}

#[test]
fn a_type_is_not_told_of_twins_in_fields_that_it_lacks() {
    #[derive(Hydrate)]
    struct Older {}
    let ([device, _], ..) = create_twice([vec![1_u64], vec![2]]);
    assert_eq!(read::<Older>(&device).1, []);
}

/// Has one device remove or insert an item at each position, while the other edits each item.
fn assert_edits_stay_on_their_items<T>(item: impl Fn(&str) -> T, text: fn(&mut T) -> &mut Text)
where
    T: Hydrate + Reconcile + PartialEq + Debug + Clone,
{
    let list = ["milk", "eggs", "tea"].map(&item).to_vec();
    for (shifted, edited) in (0..7).flat_map(|one| (0..3).map(move |other| (one, other))) {
        let shift = |items: &mut Vec<T>| match shifted {
            0..3 => drop(items.remove(shifted)),
            _ => items.insert(shifted - 3, item("jam")),
        };
        let append = |items: &mut Vec<T>| text(&mut items[edited]).push_str(", six");
        let mut devices = pair(list.clone());
        edit(&mut devices[0], shift);
        edit(&mut devices[1], append);
        let mut expected = list.clone();
        append(&mut expected);
        shift(&mut expected);
        let (items, hidden) = meet::<Vec<T>>(&mut devices);
        assert_eq!(items, expected);
        let causes: Vec<_> = hidden.iter().map(|hidden| hidden.cause).collect();
        assert_eq!(causes, Vec::from_iter((shifted == edited).then_some(HiddenCause::Removed)));
    }
}

#[test]
fn items_without_keys_are_matched_by_content() {
    #[derive(Clone, Debug, PartialEq, Hydrate, Reconcile)]
    enum Block {
        Note(Text),
    }
    assert_edits_stay_on_their_items(|text| Text::from(text), |text| text);
    assert_edits_stay_on_their_items(|text| day("sun", &[text]), |day| &mut day.entries[0]);
    assert_edits_stay_on_their_items(|text| Block::Note(text.into()), |Block::Note(text)| text);
}

#[test]
fn a_deletion_beside_a_move_or_after_an_edit_is_not_reported() {
    let mut devices = pair(MovableList::from_iter(texts(&["a", "b", "c"])));
    edit(&mut devices[1], |list: &mut MovableList<Text>| list[0].push('!'));
    meet::<MovableList<Text>>(&mut devices);
    edit(&mut devices[0], |list: &mut MovableList<Text>| drop(list.remove(0)));
    edit(&mut devices[1], |list: &mut MovableList<Text>| list.move_item(0, 2));
    let (list, hidden) = meet::<MovableList<Text>>(&mut devices);
    assert_eq!((list.to_vec(), hidden), (texts(&["b", "c"]), Vec::new()));
}

#[test]
fn runs_of_new_items_do_not_interleave() {
    for start in 0..=2 {
        let mut devices = pair(MovableList::from_iter([0_u64, 1]));
        for (device, first) in devices.iter_mut().zip([10, 20]) {
            for count in 0..3 {
                let item = first + count as u64;
                edit(device, |list: &mut MovableList<u64>| list.insert(start + count, item));
            }
        }
        let mut expected = vec![0, 1];
        expected.splice(start..start, [10, 11, 12, 20, 21, 22]);
        assert_eq!(*meet::<MovableList<u64>>(&mut devices).0, expected);
    }
}

#[test]
fn an_item_is_updated_by_its_id_until_it_is_removed() {
    type Days = BTreeMap<String, MovableList<Day>>;
    let mut devices = pair(Days::new());
    for (device, entry) in devices.iter_mut().zip(["run", "swim"]) {
        let days = MovableList::from_iter([day("", &[entry])]);
        edit(device, |all: &mut Days| drop(all.insert("may".into(), days)));
    }
    let id = meet::<Days>(&mut devices).0["may"].id(0).unwrap();
    let update = |device: &mut Device| {
        let modify = |day: &mut Day| {
            day.entries.push("eat".into());
            Ok(())
        };
        let updated =
            device.state.update_at(Time::ZERO, Wall::default(), &device.template, id, modify);
        device.settle();
        updated.unwrap()
    };
    edit(&mut devices[0], |all: &mut Days| all.get_mut("may").unwrap().move_item(0, 1));
    update(&mut devices[0]).unwrap();
    let (all, _) = meet::<Days>(&mut devices);
    assert_eq!(*all["may"], [day("", &["swim"]), day("", &["run", "eat"])]);
    edit(&mut devices[0], |all: &mut Days| drop(all.get_mut("may").unwrap().remove(1)));
    assert_eq!(update(&mut devices[0]), Err(EditError::NotFound));
}
