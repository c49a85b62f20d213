//! Reads the commands out of what the program prints.

/// What a command does, from the mildest to the boldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remedy {
    Join,
    /// The one remedy that is given in words.
    Restart,
    Resync,
    Repair,
    Recover,
    Admit,
}

impl Remedy {
    /// Whether whoever runs it accepts that writes may be lost.
    pub(crate) fn may_lose(self) -> bool {
        self >= Self::Recover
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Advice {
    pub(crate) remedy: Remedy,
    /// Where to run it.
    pub(crate) node: usize,
    /// The command without `aether`. It may have the word `TICKET`.
    pub(crate) line: String,
}

/// Returns the remedies in a text that a node has printed. `peers` has each node's peer id.
pub(crate) fn read(text: &str, speaker: usize, peers: &[&str]) -> Vec<Advice> {
    let commands = text.match_indices("`aether ").filter_map(|(at, opening)| {
        let (command, after) = text[at + opening.len()..].split_once('`')?;
        let words = command.split(' ').filter(|word| !["--help", "--dry-run"].contains(word));
        let words: Vec<&str> = words.collect();
        let remedy = words.iter().find_map(|word| match *word {
            "join" => Some(Remedy::Join),
            "resync" => Some(Remedy::Resync),
            "repair" => Some(Remedy::Repair),
            "recover" if !command.contains("--dry-run") => Some(Remedy::Recover),
            "admit" => Some(Remedy::Admit),
            _ => None,
        })?;
        let place: Vec<&str> = after.split([' ', ',', ';']).skip(1).take(3).collect();
        let node = match place[..] {
            ["on", "a", "new"] => return None,
            ["there", ..] | ["on", "that" | "it", ..] => last_named(&text[..at], peers)?,
            ["on", peer, ..] => last_named(peer, peers).unwrap_or(speaker),
            _ => speaker,
        };
        let ticket = if words.last() == Some(&"join") { " TICKET" } else { "" };
        Some(Advice { remedy, node, line: words.join(" ") + ticket })
    });
    let restart = text.split(';').find(|clause| clause.contains("restart ")).map(|clause| {
        let node = last_named(clause, peers).unwrap_or(speaker);
        Advice { remedy: Remedy::Restart, node, line: "run".to_owned() }
    });
    commands.chain(restart).collect()
}

/// Returns the node that a text names last.
pub(crate) fn last_named(text: &str, peers: &[&str]) -> Option<usize> {
    let known = (0..peers.len()).filter(|node| !peers[*node].is_empty());
    known.filter_map(|node| Some((text.rfind(peers[node])?, node))).max().map(|(_, node)| node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_with_their_nodes() {
        for (text, expected) in [
            ("save it with `aether kv backup FILE`, then run `aether kv recover`", "0 kv recover"),
            ("B1 has lost its data: run `aether kv join TICKET` on that node", "1 kv join TICKET"),
            ("ask B1, and run `aether group resync x` on C2, once", "2 group resync x"),
            ("join it again with `aether kv join`", "0 kv join TICKET"),
            ("compare with `aether evm recover x --dry-run`; restart C2", "2 run"),
            ("see `aether repair --help`", "0 repair"),
            ("run `aether kv join TICKET --replace B1` on a new node", ""),
            ("found a new one from another member's state", ""),
        ] {
            let found = read(text, 0, &["A0", "B1", "C2", ""]);
            let found = found.iter().map(|advice| format!("{} {}", advice.node, advice.line));
            assert_eq!(found.collect::<Vec<_>>().join("; "), expected, "{text}");
        }
    }
}
