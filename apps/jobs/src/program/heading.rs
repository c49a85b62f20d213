//! What the fields of a result's lines are.

use minicbor::{Decode, Encode};

use super::{BadLines, Map, Program, Reduce};

/// What the fields of a result's lines are: texts, and then each fold of each value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Heading {
    /// The names of the leading texts, as far as they are known.
    #[n(0)] pub texts: Vec<String>,
    /// The names of the folds. `count` has one field, and the others have one for each value.
    #[n(1)] pub folds: Vec<String>,
    /// The names of the folded values, if they have any.
    #[n(2)] pub values: Vec<String>,
    /// Whether tabs, line breaks and backslashes in texts are written as `\t`, `\n`, `\r` and `\\`.
    #[n(3)] pub is_escaped: bool,
}

impl Program {
    /// Describes the fields of the result.
    pub fn heading(&self) -> Heading {
        if matches!(self.reduce, Some(Reduce::Command(_) | Reduce::Function(_))) {
            return Heading::default();
        }
        let folds = Vec::from_iter(self.folds().into_iter().flatten().map(ToString::to_string));
        let mut texts = Vec::from_iter(self.query.is_by_node.then(|| "node".to_owned()));
        let mut values = Vec::new();
        match &self.map {
            _ if matches!(self.query.bad_lines, BadLines::List(_)) => {
                texts.extend(["file", "line", "reason", "text"].map(String::from));
            }
            Map::Columns(columns) => {
                texts.extend(self.query.time.iter().chain(&columns.by).cloned());
                let names = if folds.is_empty() { &mut texts } else { &mut values };
                names.extend_from_slice(&columns.values);
            }
            Map::Words => texts.push("word".into()),
            _ if folds.is_empty() => {}
            _ if self.key_fields == 1 => texts.push("key".into()),
            _ => texts.extend((1..=self.key_fields).map(|field| format!("key{field}"))),
        }
        Heading { texts, folds, values, is_escaped: matches!(self.map, Map::Columns(_)) }
    }
}
