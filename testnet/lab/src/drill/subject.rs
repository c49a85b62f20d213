//! The three things that the operator looks after, and the words of their commands.

/// The name of the map.
pub(super) const MAP: &str = "lab";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Store,
    Map,
    Broker,
}

impl Subject {
    /// Returns the subject of a seed. Consecutive seeds take turns.
    pub(super) const fn of(seed: u64) -> Self {
        [Self::Store, Self::Map, Self::Broker][(seed % 3) as usize]
    }

    /// Returns the arguments of one of its commands.
    pub(super) fn command(self, verb: &str, rest: &[&str]) -> Vec<String> {
        let start: &[&str] = match (self, verb) {
            (Self::Store, _) => &["kv", verb],
            (Self::Broker, _) => &["queue", verb],
            (Self::Map, "join" | "verify") => &["kv", "map", verb],
            (Self::Map, "remove") => &["kv", "map", "drain", MAP],
            (Self::Map, _) => &["kv", "map", verb, MAP],
        };
        start.iter().chain(rest).map(|word| (*word).to_owned()).collect()
    }
}
