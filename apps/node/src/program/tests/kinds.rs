//! The kinds of values, with the spellings that each must take and refuse.

struct Kind {
    name: &'static str,
    /// Valid values. The first that is in range is used.
    examples: &'static [&'static str],
    /// Returns other spellings of an example.
    respell: fn(&str) -> Vec<String>,
    /// Invalid values, each with a word of its cause.
    wrong: &'static [(&'static str, &'static str)],
}

const HASH: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
const PEER: &str = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
const HUGE: &str = "99999999999999999999999";

fn capitals(text: &str) -> Vec<String> {
    vec![text.to_uppercase()]
}

const KINDS: &[Kind] = &[
    Kind {
        name: "number",
        examples: &["2", "2000000"],
        respell: |text| vec![format!("+{text}"), text.replace("000", "_000")],
        wrong: &[
            ("1,000", "ambiguous"),
            ("1.000", "whole"),
            ("", ""),
            ("-9999999999999999999", "from"),
            (HUGE, "from"),
        ],
    },
    Kind {
        name: "decimal",
        examples: &["0.5"],
        respell: |_| vec![".5".into(), "5e-1".into()],
        wrong: &[("0,5", "ambiguous"), ("-1", ""), ("NaN", ""), ("", "")],
    },
    Kind {
        name: "size",
        examples: &["32MiB", "32KiB"],
        respell: |text| vec![text.to_lowercase(), text.replace("32", "32.0\u{a0}")],
        wrong: &[("1,5GB", "ambiguous"), ("-1", "expected"), ("", "expected"), (HUGE, "large")],
    },
    Kind {
        name: "time",
        examples: &["5s", "600s", "100ms"],
        respell: |text| vec![text.to_uppercase(), format!("0 hours {text}")],
        wrong: &[
            ("5", "unit"),
            ("1,5h", "ambiguous"),
            ("1:30", "ambiguous"),
            ("-5s", "negative"),
            ("", "expected"),
            ("9999999999999999y", "long"),
        ],
    },
    Kind {
        name: "switch",
        examples: &["false"],
        respell: |_| ["False", "no", "OFF", "0"].map(Into::into).into(),
        wrong: &[("2", ""), ("", "")],
    },
    Kind {
        name: "hex",
        examples: &[HASH, "0123456789ab"],
        respell: |text| vec![text.to_uppercase(), format!("0x{text}")],
        wrong: &[],
    },
    Kind {
        name: "peer",
        examples: &[PEER],
        respell: |text| vec![format!("/ip4/127.0.0.1/tcp/1/p2p/{text}")],
        wrong: &[("12d3koowdpj7as7bwawrmfu1", "capitals"), ("12D3KooWDpJ7", "whole"), ("", "")],
    },
    Kind {
        name: "socket",
        examples: &["127.0.0.1:9"],
        respell: |_| vec!["LocalHost:9".into()],
        wrong: &[
            (":9", "ambiguous"),
            ("9", "ambiguous"),
            ("::1:9", "brackets"),
            ("127.0.0.1:65536", "65535"),
            ("http://127.0.0.1:9", "URL"),
        ],
    },
    Kind {
        name: "ip",
        examples: &["::1"],
        respell: |_| vec!["[::1]".into()],
        wrong: &[("127.0.0.01", "IP address")],
    },
    Kind {
        name: "multiaddress",
        examples: &[
            "/ip4/127.0.0.1/tcp/9/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN",
        ],
        respell: |text| vec![format!("{text}/")],
        wrong: &[("127.0.0.1:9", "ambiguous")],
    },
    Kind {
        name: "token",
        examples: &["aether_invite1_AbCd"],
        respell: |text| vec![text.replace('b', "b\r\n  ")],
        wrong: &[],
    },
    Kind {
        name: "choice",
        examples: &["reader", "local", "lru", "json", "token", "auto", "off", "listed"],
        respell: capitals,
        wrong: &[("other", ""), ("", "")],
    },
    Kind { name: "account", examples: &["alice"], respell: |_| Vec::new(), wrong: &[] },
    Kind {
        name: "evm-address",
        examples: &["0xf39fd6e51aad88f6f4ce6ab8827279cfffb92266"],
        respell: |text| vec![text.to_uppercase(), text[2..].into()],
        wrong: &[("0xF39fd6e51aad88f6f4ce6ab8827279cfffb92266", "checksum")],
    },
    Kind {
        name: "ether",
        examples: &["2gwei"],
        respell: capitals,
        wrong: &[("1,5gwei", ""), ("-1", ""), ("", ""), (HUGE, "")],
    },
    Kind {
        name: "bandwidth",
        examples: &["8Mbit/s"],
        respell: |_| vec!["1 MB/s".into(), "8Mbps".into()],
        wrong: &[("8Mb/s", "bits or bytes"), ("8", "bits or bytes"), ("0B/s", "low")],
    },
];

/// The kinds that are read later, or not at all. `kinds.txt` says where.
const UNTRIED: [&str; 6] = ["text", "setting", "id-or-name", "ticket", "json", "grammar"];

/// Returns the kind and the rule for 0 that `kinds.txt` gives to the first of these names.
pub(super) fn listed(names: &[String]) -> Option<(&'static str, Option<&'static str>)> {
    let mut heading = "";
    let mut all = Vec::new();
    for line in include_str!("kinds.txt").lines().filter(|line| !line.starts_with('#')) {
        match line.strip_prefix("  ") {
            Some(entries) => all.extend(entries.split(',').map(|entry| (entry.trim(), heading))),
            None => heading = line,
        }
    }
    let (_, heading) = names.iter().find_map(|name| all.iter().find(|(entry, _)| entry == name))?;
    Some(heading.split_once(", 0 ").map_or((heading, None), |(kind, zero)| (kind, Some(zero))))
}

/// Tries all spellings of a kind, and returns the first fault. `read` shows what it understood.
pub(super) fn check(
    kind: &str,
    zero: Option<&str>,
    read: impl Fn(&str) -> Result<String, String>,
) -> Result<(), String> {
    if UNTRIED.contains(&kind) {
        return Ok(());
    }
    let kind = KINDS.iter().find(|known| known.name == kind).ok_or("unknown kind")?;
    let example = kind.examples.iter().find(|example| read(example).is_ok());
    let example =
        example.ok_or_else(|| format!("no example fits: {:?}", read(kind.examples[0])))?;
    let copied =
        [format!(" {example}\r\n"), format!("\u{feff}{example}"), format!("\"{example}\"")];
    for spelling in (kind.respell)(example).iter().chain(&copied) {
        if read(spelling) != read(example) {
            return Err(format!("{spelling:?} gives {:?}", read(spelling)));
        }
    }
    for (wrong, cause) in kind.wrong {
        if !read(wrong).is_err_and(|why| why.contains(cause)) {
            return Err(format!("{wrong:?} gives {:?}", read(wrong)));
        }
    }
    if ["number", "decimal", "size", "time"].contains(&kind.name) {
        let zero = zero.ok_or("say what 0 means")?;
        if read("0").is_err() != (zero == "is refused") {
            return Err(format!("0 {zero}, but gives {:?}", read("0")));
        }
    }
    Ok(())
}
