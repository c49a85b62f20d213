//! Names resolve to accounts, and only their owners can change them.

use aether_ledger::{
    Refused, Sandbox,
    tokens::{Call, NameRecord, Refusal, Tokens},
};

#[test]
fn a_name_is_its_owners_until_that_gives_it_away() {
    let mut chain = Sandbox::new(Tokens, [0, 0]);
    let [one, other] = [0, 1].map(|number| chain.address(number));
    let name = |named| Call::Name { name: "tea-house.example".to_owned(), named };
    let mut call = |by, named| match chain.call(&chain.key(by), &name(named)) {
        Ok(_) => Ok(()),
        Err(Refused::Application(refusal)) => Err(refusal),
        Err(other) => panic!("{other}"),
    };
    let own = NameRecord { account: one, owner: one };
    let taken = |owner| Err(Refusal::Owner { name: "tea-house.example".to_owned(), owner });
    assert_eq!(call(0, Some(own)), Ok(()));
    assert_eq!(call(1, Some(NameRecord { account: other, owner: other })), taken(one));
    assert_eq!(call(1, None), taken(one));
    assert_eq!(call(0, Some(NameRecord { account: one, owner: other })), Ok(()));
    assert_eq!(call(0, None), taken(other));
    assert_eq!(call(1, None), Ok(()));
    assert_eq!(call(0, Some(own)), Ok(()));
    assert_eq!(chain.read(&NameRecord::row("tea-house.example")), Some(own));
}

#[test]
fn what_is_no_name_is_refused() {
    let mut chain = Sandbox::new(Tokens, [0]);
    let key = chain.key(0);
    for name in ["", "ab", "Tea", ".tea", "-tea", "té-a", "tea house", &"a".repeat(65)] {
        let refused = chain.call(&key, &Call::Name { name: name.to_owned(), named: None });
        let expected = Refused::Application(Refusal::Name { name: name.to_owned() });
        assert_eq!(refused, Err(expected));
    }
}
