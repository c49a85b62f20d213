//! Configuration keys, for help, suggestions and the default file.

use std::fmt::Write as _;

use super::{Schema, node, secrets};

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The full name, `section.key`.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// A value in file syntax: the default, or an example if the default varies.
    pub example: &'static str,
}

pub const fn key(name: &'static str, help: &'static str, example: &'static str) -> Key {
    Key { name, help, example }
}

/// Returns every key, in the order of the file.
pub fn all(schemas: &[Schema]) -> Vec<Key> {
    node::KEYS.iter().chain(schemas.iter().flat_map(|schema| schema.keys)).copied().collect()
}

/// Returns a configuration file with every key documented and commented out.
pub fn default_file(keys: &[Key]) -> String {
    let mut text = String::from(
        "# Settings of an Aether node. Commented-out keys have their default or are unset.\n\
         # A limit of 0 never means \"no limit\". Sizes and times take units: 8GiB, 30s.\n\
         # Variables such as AETHER_NETWORK__SEEDS and flags of `aether run` override this file.\n",
    );
    let mut section = "";
    for key in keys {
        let (of, name) = key.name.rsplit_once('.').unwrap_or(("", key.name));
        if of != section {
            section = of;
            writeln!(text, "\n[{section}]").expect("writing to a String never fails");
        }
        writeln!(text, "\n# {}\n#{name} = {}", key.help, key.example)
            .expect("writing to a String never fails");
        if secrets::is_secret(key.name) {
            writeln!(text, "# Or set {name}_file to the path of a file that holds it.")
                .expect("writing to a String never fails");
        }
    }
    text
}

/// Whether a name is a section of the file.
pub(super) fn is_section(keys: &[Key], name: &str) -> bool {
    keys.iter().any(|key| key.name.rsplit_once('.').is_some_and(|(section, _)| section == name))
}

/// Returns the most similar known key. Compares both the full name and its last component, so that
/// a key in the wrong section is found too.
pub(super) fn nearest(keys: &[Key], name: &str) -> &'static str {
    let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let similarity = |key: &Key| {
        strsim::normalized_damerau_levenshtein(name, key.name)
            + strsim::normalized_damerau_levenshtein(&last(name), &last(key.name))
    };
    let nearest = keys.iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    nearest.expect("the list of keys is not empty").name
}

/// Returns the environment variable that sets a key.
pub(super) fn variable(key: &str) -> String {
    format!("AETHER_{}", key.replace('.', "__").to_uppercase())
}
