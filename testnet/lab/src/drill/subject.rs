//! The three systems that a drill can test, and their CLI commands.

/// The name of the map.
pub(super) const MAP: &str = "lab";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Store,
    Map,
    Broker,
}

impl Subject {
    /// Returns the system to test for a seed. Consecutive seeds cycle through the systems.
    pub(super) const fn of(seed: u64) -> Self {
        [Self::Store, Self::Map, Self::Broker][(seed % 3) as usize]
    }

    /// Returns the CLI arguments for a command on this system.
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
