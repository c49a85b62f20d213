//! Cursors that follow the surrounding content.

use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::documents::proto::{
    anchor::{Anchor, Bias},
    content::ObjId,
    view::{View, ViewError},
};

const VERSION: u8 = 1;

/// A position or selection in a list or text that stays attached to its content under concurrent
/// edits. Intended for [`Presence`](super::Presence) and links.
///
/// It serializes as a byte string, or as base64url in human-readable formats:
///
/// | bytes | field |
/// |---|---|
/// | 1 | 1 |
/// | 1, n | length and bytes of the [anchor](crate::document::Anchor) where the selection starts |
/// | n | the anchor where the cursor is |
///
/// Cursors are untrusted input: malformed bytes fail to decode, and a cursor that refers to nothing
/// has no position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Cursor {
    begin: Anchor,
    head: Anchor,
}

/// The position of a cursor in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorPosition {
    /// The list or text.
    pub object: ObjId,
    /// The start of the selection; equal to `head` if nothing is selected.
    pub begin: usize,
    /// The position of the cursor, which may be before or after `begin`.
    pub head: usize,
}

impl Cursor {
    /// Creates a cursor at an index of a list or text. Concurrent inserts at that index go after
    /// the cursor. Returns `None` if the index is past the end or the view is historical.
    ///
    /// # Errors
    /// There is no such object, or it is of another kind.
    pub fn at(view: &View<'_>, object: ObjId, index: usize) -> Result<Option<Self>, ViewError> {
        let head = view.anchor(object, index, Bias::Before)?;
        Ok(head.map(|head| Self { begin: head, head }))
    }

    /// Creates a selection from `begin` to `head`, in either direction. Concurrent inserts at its
    /// ends are not selected.
    ///
    /// # Errors
    /// There is no such object, or it is of another kind.
    pub fn select(
        view: &View<'_>,
        object: ObjId,
        begin: usize,
        head: usize,
    ) -> Result<Option<Self>, ViewError> {
        let (first, last) = match begin.cmp(&head) {
            std::cmp::Ordering::Less => (Bias::After, Bias::Before),
            std::cmp::Ordering::Equal => return Self::at(view, object, head),
            std::cmp::Ordering::Greater => (Bias::Before, Bias::After),
        };
        let begin = view.anchor(object, begin, first)?;
        let head = view.anchor(object, head, last)?;
        Ok(begin.zip(head).map(|(begin, head)| Self { begin, head }))
    }

    /// Returns the current position, or `None` if the cursor refers to nothing in this document or
    /// the view is historical.
    ///
    /// # Errors
    /// The document can't be read.
    pub fn position(&self, view: &View<'_>) -> Result<Option<CursorPosition>, ViewError> {
        let (begin, head) = (view.position(&self.begin)?, view.position(&self.head)?);
        let object = self.head.object();
        Ok(begin.zip(head).map(|(begin, head)| CursorPosition { object, begin, head }))
    }

    fn to_bytes(self) -> Vec<u8> {
        let begin = self.begin.to_bytes();
        let length = u8::try_from(begin.len()).expect("an anchor has 42 bytes at most");
        [&[VERSION, length][..], &begin, &self.head.to_bytes()].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (&[version, length], rest) = bytes.split_first_chunk()?;
        let (begin, head) = rest.split_at_checked(usize::from(length))?;
        let (begin, head) = (Anchor::from_bytes(begin)?, Anchor::from_bytes(head)?);
        let is_one = version == VERSION && begin.object() == head.object();
        is_one.then_some(Self { begin, head })
    }
}

impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = self.to_bytes();
        match serializer.is_human_readable() {
            true => serializer.serialize_str(&BASE64URL_NOPAD.encode(&bytes)),
            false => serializer.serialize_bytes(&bytes),
        }
    }
}

impl<'de> Deserialize<'de> for Cursor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = Cursor;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a document cursor")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Cursor, E> {
                let cursor = Cursor::from_bytes(bytes);
                cursor.ok_or_else(|| E::invalid_value(de::Unexpected::Bytes(bytes), &self))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Cursor, E> {
                let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok();
                let cursor = bytes.as_deref().and_then(Cursor::from_bytes);
                cursor.ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }

        match deserializer.is_human_readable() {
            true => deserializer.deserialize_str(Visitor),
            false => deserializer.deserialize_bytes(Visitor),
        }
    }
}
