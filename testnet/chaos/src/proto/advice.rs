//! Reads the commands out of what the program prints.

/// What a command does, from the mildest to the boldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remedy {
    Join,
    /// The one remedy that is given in words.
    Restart,
    Resync,
    /// Deletes a halted copy, so that the node can join again.
    Forget,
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
            "leave" | "forget" => Some(Remedy::Forget),
            "repair" => Some(Remedy::Repair),
            "recover" if !command.contains("--dry-run") => Some(Remedy::Recover),
            "admit" => Some(Remedy::Admit),
            _ => None,
        })?;
        let place: Vec<&str> = after.split([' ', ',', ';']).skip(1).take(3).collect();
        let node = match place[..] {
            ["on", "a", "new"] | ["on", "more", ..] => return None,
            ["there", ..] | ["on", "that" | "it", ..] => last_named(&text[..at], peers)?,
            ["on", peer, ..] => last_named(peer, peers).unwrap_or(speaker),
            _ => speaker,
        };
        let ticket = if words.last() == Some(&"join") { " TICKET" } else { "" };
        Some(Advice { remedy, node, line: words.join(" ") + ticket })
    });
    let restarts = |clause: &&str| clause.contains("restart ") || clause.contains("start only one");
    let restart = text.split(';').find(restarts).map(|clause| {
        let node = last_named(clause, peers).unwrap_or(speaker);
        Advice { remedy: Remedy::Restart, node, line: "run".to_owned() }
    });
    commands.chain(restart).collect()
}

/// Returns the node with a better copy, to which the refusal of a recovery sends the operator.
pub(crate) fn better_copy(refusal: &str, peers: &[&str]) -> Option<usize> {
    let phrases = ["recover there", "recover at", "has later blocks"];
    let mut clauses = refusal.split([';', '\n']);
    last_named(clauses.find(|clause| phrases.iter().any(|words| clause.contains(words)))?, peers)
}

/// Whether a text tells its reader to make a payment once more. A warning against that doesn't.
pub(crate) fn is_to_pay_again(text: &str) -> bool {
    text.to_lowercase().split([':', ';', '.']).any(|clause| {
        let words: Vec<&str> = clause.split([' ', ',', '"']).collect();
        let has = |some: &[&str]| words.iter().any(|word| some.contains(word));
        let repeats =
            has(&["resubmit"]) || has(&["pay", "send", "sign", "submit"]) && has(&["again"]);
        repeats && !has(&["not", "don't", "never", "before"])
    })
}

/// Returns the node that a text names last.
fn last_named(text: &str, peers: &[&str]) -> Option<usize> {
    let known = (0..peers.len()).filter(|node| !peers[*node].is_empty());
    known.filter_map(|node| Some((text.rfind(peers[node])?, node))).max().map(|(_, node)| node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_recovery_leads_to_the_better_copy() {
        for (refusal, expected) in [
            ("B1 has writes that this node lacks: recover there", Some(1)),
            ("this node has no copy: recover at B1, which has one", Some(1)),
            ("B1 has later blocks, which would be lost; A0 has not joined", Some(1)),
            ("B1 doesn't answer: start it, and join the group there", None),
        ] {
            assert_eq!(better_copy(refusal, &["A0", "B1"]), expected, "{refusal}");
        }
    }

    #[test]
    fn advice_to_pay_again_differs_from_a_warning() {
        for (text, expected) in [
            ("transaction 7 not found: check the id, or submit it again", true),
            ("It is unknown. Send the payment again", true),
            ("this node may be behind: don't pay again, but ask another node", false),
            ("ask another node before you pay again", false),
            ("no quorum answers: try again later", false),
        ] {
            assert_eq!(is_to_pay_again(text), expected, "{text}");
        }
    }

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
            ("run `aether kv join TICKET` on more nodes", ""),
            ("run `aether kv backup FILE`, then `aether kv leave --force`", "0 kv leave --force"),
            ("two run with the key of B1 -> stop both, and start only one of them", "1 run"),
            ("found a new one from another member's state", ""),
        ] {
            let found = read(text, 0, &["A0", "B1", "C2", ""]);
            let found = found.iter().map(|advice| format!("{} {}", advice.node, advice.line));
            assert_eq!(found.collect::<Vec<_>>().join("; "), expected, "{text}");
        }
    }
}
