//! Positions, marks and blocks of texts.

use std::collections::BTreeMap;

use super::{Content, Scalar};

/// The unit of text positions. Replicas must use the same unit to exchange positions; changes don't
/// depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TextUnit {
    /// Unicode code points, like Rust's `chars`.
    #[default]
    CodePoint,
    /// UTF-16 code units, as in JavaScript strings: characters above U+FFFF count as two.
    Utf16,
}

impl TextUnit {
    pub(in super::super) const fn to_automerge(self) -> automerge::TextEncoding {
        match self {
            Self::CodePoint => automerge::TextEncoding::UnicodeCodePoint,
            Self::Utf16 => automerge::TextEncoding::Utf16CodeUnit,
        }
    }

    /// Returns the length of a character in this unit.
    pub const fn of_char(self, char: char) -> usize {
        match self {
            Self::CodePoint => 1,
            Self::Utf16 => char.len_utf16(),
        }
    }

    /// Returns the length of a string in this unit. O(text).
    pub fn of_str(self, text: &str) -> usize {
        text.chars().map(|char| self.of_char(char)).sum()
    }

    /// Converts an index to a byte offset. Returns `None` unless the index is at the start of a
    /// character or the end of the text. O(text).
    pub fn to_byte(self, text: &str, index: usize) -> Option<usize> {
        let mut units = 0;
        for (byte, char) in text.char_indices() {
            if units >= index {
                return (units == index).then_some(byte);
            }
            units += self.of_char(char);
        }
        (units == index).then_some(text.len())
    }
}

/// A mark on a range of a text.
#[derive(Clone, Debug, PartialEq)]
pub struct Mark {
    /// The start of the range, inclusive.
    pub start: usize,
    /// The end of the range, exclusive.
    pub end: usize,
    /// The mark's name. A character has at most one value per name.
    pub name: String,
    /// The mark's value; null in a patch that removes the mark.
    pub value: Scalar,
}

impl Mark {
    pub(in super::super) fn of(mark: &automerge::marks::Mark) -> Self {
        let (name, value) = (mark.name.to_string(), Scalar::of(&mark.value));
        Self { start: mark.start, end: mark.end, name, value }
    }
}

/// The ends at which a mark expands to cover inserted text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variant names are self-explanatory")]
pub enum Expand {
    Before,
    #[default]
    After,
    Both,
    None,
}

impl Expand {
    pub(in super::super) const fn to_automerge(self) -> automerge::marks::ExpandMark {
        use automerge::marks::ExpandMark;
        match self {
            Self::Before => ExpandMark::Before,
            Self::After => ExpandMark::After,
            Self::Both => ExpandMark::Both,
            Self::None => ExpandMark::None,
        }
    }
}

/// A span of a text: consecutive characters with the same marks, or a block.
#[derive(Clone, Debug, PartialEq)]
pub enum Span {
    /// Characters and the marks they share.
    Text {
        /// The characters.
        text: String,
        /// The mark values, by name.
        marks: BTreeMap<String, Scalar>,
    },
    /// A block with its attributes.
    Block(BTreeMap<String, Content>),
}

impl Span {
    pub(in super::super) fn of(span: automerge::Span) -> Self {
        match span {
            automerge::Span::Text { text, marks } => {
                let marks = marks.map_or_else(BTreeMap::new, |marks| marks_of(&marks));
                Self::Text { text, marks }
            }
            automerge::Span::Block(map) => {
                match Content::of(&automerge::hydrate::Value::Map(map)) {
                    Content::Map(map) => Self::Block(map),
                    _ => Self::Block(BTreeMap::new()),
                }
            }
        }
    }
}

/// Returns the names and values of the marks that haven't been removed.
pub(in super::super) fn marks_of(marks: &automerge::marks::MarkSet) -> BTreeMap<String, Scalar> {
    let values = marks.iter().map(|(name, value)| (name.to_owned(), Scalar::of(value)));
    values.filter(|(_, value)| *value != Scalar::Null).collect()
}
