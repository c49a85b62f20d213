use std::convert::Infallible;

use proptest::{collection::vec, prelude::*};

use super::*;

type Entries = BTreeMap<Hash, Hash>;

/// The reference definition of the subtree over entries that share a path prefix.
fn defined(entries: &[(Hash, Hash)], depth: usize) -> Subtree {
    match entries {
        [] => Subtree::Empty,
        [(place, value)] => Subtree::One(Entry { place: *place, value: *value }),
        entries => {
            let at = entries.partition_point(|(place, _)| !is_right(place, depth));
            let (left, right) = entries.split_at(at);
            defined(left, depth + 1).join(defined(right, depth + 1))
        }
    }
}

/// A tree and its expected contents.
#[derive(Default)]
struct Fixture {
    pages: BTreeMap<Vec<u8>, Vec<u8>>,
    entries: Entries,
}

impl Fixture {
    fn change(&mut self, changes: &BTreeMap<Hash, Option<Hash>>) -> Hash {
        let read = |key: &[u8]| Ok::<_, Infallible>(self.pages.get(key).cloned());
        let TreeUpdate { root, pages, known } = change(read, changes).unwrap();
        let before = changes.keys().copied().filter(|place| self.entries.contains_key(place));
        assert!(before.eq(known), "others had an entry before");
        for (key, page) in pages {
            match page {
                Some(page) => self.pages.insert(key, page),
                None => self.pages.remove(&key),
            };
        }
        for (place, value) in changes {
            match value {
                Some(value) => self.entries.insert(*place, *value),
                None => self.entries.remove(place),
            };
        }
        root
    }

    fn defined(&self) -> Hash {
        let entries: Vec<_> = self.entries.iter().map(|(place, value)| (*place, *value)).collect();
        defined(&entries, 0).hash()
    }

    fn presence(&self, place: &Hash) -> SparseProof {
        presence(|key| Ok::<_, Infallible>(self.pages.get(key).cloned()), place).unwrap()
    }
}

/// Generates paths that diverge at only a few depths, so that subtrees merge and vanish.
fn near() -> impl Strategy<Value = Hash> {
    (0..4_u8, 0..4_u8, 0..3_u8, 0..3_u8).prop_map(|(a, b, c, d)| {
        let mut bytes = [0; 32];
        (bytes[0], bytes[1], bytes[9], bytes[31]) = (a << 4, b, c << 3, d);
        Hash::from_bytes(bytes)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(aether_checks::size(48, 256)))]

    #[test]
    fn root_and_pages_depend_on_the_entries_alone(
        batches in vec(vec((near(), any::<Option<u8>>()), 1..12), 1..12)
    ) {
        let mut tree = Fixture::default();
        for batch in batches {
            let hashed = |byte: u8| Hash::from_bytes([byte; 32]);
            let changes = batch.into_iter().map(|(place, value)| (place, value.map(hashed)));
            let root = tree.change(&changes.collect());
            prop_assert_eq!(root, tree.defined());
        }
        let mut anew = Fixture::default();
        let all = tree.entries.iter().map(|(place, value)| (*place, Some(*value))).collect();
        anew.change(&all);
        prop_assert_eq!(&anew.pages, &tree.pages);
        for place in tree.entries.keys() {
            let found = tree.presence(place).entry.map(|entry| (entry.place, entry.value));
            prop_assert_eq!(found, Some((*place, tree.entries[place])));
        }
    }

    #[test]
    fn any_page_is_read_or_refused(bytes in vec(any::<u8>(), 0..200)) {
        if let Ok(page) = decode(&bytes) {
            prop_assert_eq!(decode(&encode(&page)), Ok(page));
        }
    }
}

#[test]
fn what_is_there_is_proved_and_what_is_not_is_too() {
    let mut tree = Fixture::default();
    let key = |n: u32| n.to_be_bytes().to_vec();
    let entry = |n: u32| Entry::new(&key(n), &[7]);
    let entries = (0..1000).map(entry).map(|entry| (entry.place, Some(entry.value)));
    let root = tree.change(&entries.collect());
    let mut longest = 0;
    for n in 0..2000 {
        let presence = tree.presence(&entry(n).place);
        let (own, other): (Option<&[u8]>, Option<&[u8]>) =
            if n < 1000 { (Some(&[7]), None) } else { (None, Some(&[7])) };
        assert_eq!(presence.root(&key(n), own), Some(root), "{n}");
        assert_ne!(presence.root(&key(n), other), Some(root), "{n}");
        assert_ne!(presence.root(&key(n), Some(&[8])), Some(root), "{n}");
        // A proof of absence also covers nearby keys.
        assert_ne!(presence.root(&key(n + 1), Some(&[7])), Some(root), "{n}");
        longest = longest.max(presence.siblings.len());
    }
    assert!((10..40).contains(&longest), "{longest} siblings among a thousand");
}

#[test]
fn a_tree_without_entries_proves_that() {
    let mut tree = Fixture::default();
    let entry = Entry::new(b"a", b"1");
    let alone = tree.change(&BTreeMap::from([(entry.place, Some(entry.value))]));
    assert_eq!(tree.presence(&entry.place).root(b"a", Some(b"1")), Some(alone));
    assert_eq!(tree.presence(&Entry::new(b"b", b"").place).root(b"b", None), Some(alone));
    let empty = tree.change(&BTreeMap::from([(entry.place, None)]));
    assert_eq!((empty, tree.pages.len()), (aether_light::sparse::EMPTY, 0));
    assert_eq!(tree.presence(&entry.place).root(b"a", None), Some(empty));
}

#[test]
fn a_page_that_is_gone_or_torn_is_an_error() {
    let mut tree = Fixture::default();
    let entries = (0..100_u8).map(|n| Entry::new(&[n], &[])).collect::<Vec<_>>();
    tree.change(&entries.iter().map(|entry| (entry.place, Some(entry.value))).collect());
    let below = tree.pages.keys().find(|key| key[0] == 1).unwrap().clone();
    let place = entries.iter().map(|it| it.place).find(|it| key(1, it) == below).unwrap();
    let changes = BTreeMap::from([(place, None)]);
    for page in [None, Some(vec![1, 2, 3])] {
        let read = |key: &[u8]| {
            let found = if key == below { page.clone() } else { tree.pages.get(key).cloned() };
            Ok::<_, Infallible>(found)
        };
        assert_eq!(presence(read, &place), Err(TreeError::Torn));
        assert_eq!(change(read, &changes), Err(TreeError::Torn));
    }
}

#[test]
fn rows_of_a_kind_that_has_few_take_few_pages_whatever_else_there_is() {
    let mut fixture = Fixture::default();
    let put = |fixture: &mut Fixture, kind: u8, number: u16, value: &[u8]| {
        let entry = Entry::new(&[&[kind], &number.to_be_bytes()[..]].concat(), value);
        let changes = BTreeMap::from([(entry.place, Some(entry.value))]);
        let read = |key: &[u8]| Ok::<_, Infallible>(fixture.pages.get(key).cloned());
        let pages = change(read, &changes).unwrap().pages.len();
        fixture.change(&changes);
        pages
    };
    for number in 0..2_000 {
        put(&mut fixture, b'r', number, b"many");
    }
    for number in 0..4 {
        put(&mut fixture, b'a', number, b"few");
    }
    // The root page, the page of the first nibble, and perhaps one for these few keys.
    let most = (0..4).map(|number| put(&mut fixture, b'a', number, b"changed")).max().unwrap();
    assert!(most <= 3, "{most}");
    assert!(put(&mut fixture, b'r', 0, b"changed") >= 4);
}

#[test]
fn an_update_without_changes_keeps_the_root() {
    let (mut tree, hash) = (Fixture::default(), |byte| Hash::from_bytes([byte; 32]));
    for byte in 0..3 {
        assert_eq!(tree.change(&BTreeMap::new()), tree.defined());
        tree.change(&[(hash(byte), Some(hash(9)))].into());
    }
}
