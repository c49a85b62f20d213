//! Copying a document's visible content into a new document.
//!
//! Automerge retains a document's history forever, so the way to shrink a document is to copy its
//! content into a new one. A copy has every value, including text blocks and marks; marks get the
//! default [expansion](Expand). Conflicts are resolved to the winner, and counters start at their
//! current value. Edits to the old document don't reach the copy.
//!
//! A copy records its source under the root key [`LINK`]: a map of `space`, `document` and
//! `version` (change hashes in hex). It is written last, so a copy without it was interrupted.

use std::collections::{BTreeMap, VecDeque};

use super::{
    ChangeHash, Kind,
    content::{Content, Expand, Mark, Node, ObjId, Prop, Scalar, Span},
    edit::{Edit, EditError},
    view::{View, ViewError},
};

/// The root key under which a copy records its source.
pub const LINK: &str = "copied_from";

/// Limits per edit on the number of non-text operations, value bytes and marks. An edit within all
/// these limits fits in one change.
const MAX_STEPS: usize = 2_000;
/// Maximum characters written per step. Each is one operation and one to four bytes.
const MAX_CHARS: usize = 16_384;
const MAX_BYTES: usize = 64 << 10;
const MAX_MARKS: usize = 500;

/// The document and version that a copy was made from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The space's id.
    pub space: String,
    /// The document's name.
    pub document: String,
    /// The heads of the copied version, in hex.
    pub version: Vec<String>,
}

impl Source {
    /// Creates a source for the named document at a version.
    pub fn new(space: String, document: String, version: &[ChangeHash]) -> Self {
        let version = version.iter().map(|hash| format!("{hash:?}")).collect();
        Self { space, document, version }
    }

    /// Reads the source recorded in a document. Returns `None` if it is absent or malformed.
    ///
    /// # Errors
    /// The document can't be read.
    pub fn of(view: &View<'_>) -> Result<Option<Self>, ViewError> {
        let link = view.get(ObjId::Root, LINK)?;
        let Some(link) = link.as_ref().and_then(Node::object) else { return Ok(None) };
        let Content::Map(mut link) = view.content(link)? else { return Ok(None) };
        let string = |content: Option<Content>| match content {
            Some(Content::Scalar(Scalar::Str(text))) => Some(text),
            _ => None,
        };
        let (space, document) = (string(link.remove("space")), string(link.remove("document")));
        let Some(Content::List(version)) = link.remove("version") else { return Ok(None) };
        let version: Option<Vec<_>> = version.into_iter().map(|hash| string(Some(hash))).collect();
        let all = space.zip(document).zip(version);
        Ok(all.map(|((space, document), version)| Self { space, document, version }))
    }

    fn content(&self) -> Content {
        let version = self.version.iter().map(|hash| hash.clone().into()).collect();
        let (space, document) = (self.space.clone().into(), self.document.clone().into());
        let all = [("space", space), ("document", document), ("version", Content::List(version))];
        Content::Map(all.map(|(key, value)| (key.to_owned(), value)).into())
    }
}

/// A scalar, or an object with all its visible content.
#[derive(Clone, Debug, PartialEq)]
enum Subtree {
    Scalar(Scalar),
    Map(BTreeMap<String, Self>),
    List(Vec<Self>),
    Text(Vec<Span>, Vec<Mark>),
}

impl Subtree {
    /// Recursion is bounded: objects nest at most [64](super::rules::MAX_DEPTH) deep.
    fn of(view: &View<'_>, node: Node) -> Result<Self, ViewError> {
        let (kind, object) = match node {
            Node::Scalar(value) => return Ok(Self::Scalar(value)),
            Node::Object(kind, object) => (kind, object),
        };
        Ok(match kind {
            Kind::Map => {
                let mut map = BTreeMap::new();
                for key in view.keys(object)? {
                    if let Some(node) = view.get(object, &key[..])? {
                        map.insert(key, Self::of(view, node)?);
                    }
                }
                Self::Map(map)
            }
            Kind::List => {
                let items = view.items(object)?.into_iter();
                Self::List(items.map(|node| Self::of(view, node)).collect::<Result<_, _>>()?)
            }
            Kind::Text => {
                let taken = |mark: &Mark| mark.value != Scalar::Null;
                let marks = view.marks(object)?.into_iter().filter(taken).collect();
                Self::Text(view.spans(object)?, marks)
            }
        })
    }

    const fn kind(&self) -> Option<Kind> {
        match self {
            Self::Scalar(_) => None,
            Self::Map(_) => Some(Kind::Map),
            Self::List(_) => Some(Kind::List),
            Self::Text(..) => Some(Kind::Text),
        }
    }
}

/// A queued write.
#[derive(Debug)]
enum Task {
    /// A value under a key, or the next element of a list.
    Put(ObjId, Option<String>, Subtree),
    /// The next characters of a text.
    Append(ObjId, String),
    Block(ObjId, BTreeMap<String, Content>),
    Mark(ObjId, Mark),
    Link(Source),
}

impl Task {
    /// Returns the bytes of keys and values that must be written in one change. Text is split, and
    /// counted as it is written.
    fn bytes(&self) -> usize {
        match self {
            Self::Put(_, key, Subtree::Scalar(value)) => {
                key.as_ref().map_or(0, String::len) + scalar_bytes(value)
            }
            Self::Put(_, key, _) => key.as_ref().map_or(0, String::len),
            Self::Block(_, attributes) => map_bytes(attributes),
            Self::Mark(_, mark) => mark.name.len() + scalar_bytes(&mark.value),
            Self::Append(..) | Self::Link(_) => 0,
        }
    }
}

const fn scalar_bytes(value: &Scalar) -> usize {
    match value {
        Scalar::Str(text) => text.len(),
        Scalar::Bytes(bytes) => bytes.len(),
        _ => 0,
    }
}

fn map_bytes(map: &BTreeMap<String, Content>) -> usize {
    map.iter().map(|(key, content)| key.len() + content_bytes(content)).sum()
}

fn content_bytes(content: &Content) -> usize {
    match content {
        Content::Scalar(value) => scalar_bytes(value),
        Content::Map(map) => map_bytes(map),
        Content::List(items) => items.iter().map(content_bytes).sum(),
        Content::Text(text) => text.len(),
    }
}

/// A copy in progress.
#[derive(Debug)]
pub struct Copy {
    root: Option<Subtree>,
    tasks: VecDeque<Task>,
}

impl Copy {
    /// Starts a copy of a view's content.
    ///
    /// # Errors
    /// The document can't be read.
    pub fn new(view: &View<'_>, source: Source) -> Result<Self, ViewError> {
        let root = Subtree::of(view, Node::Object(Kind::Map, ObjId::Root))?;
        let tasks = VecDeque::from([Task::Link(source)]);
        Ok(Self { root: Some(root), tasks })
    }

    /// Starts a copy that keeps the view's own source, if it has one.
    #[cfg(feature = "net")]
    pub(crate) fn exact(view: &View<'_>) -> Result<Self, ViewError> {
        let root = Subtree::of(view, Node::Object(Kind::Map, ObjId::Root))?;
        Ok(Self {
            root: Some(root),
            tasks: Source::of(view)?.map(Task::Link).into_iter().collect(),
        })
    }

    /// Whether everything has been written.
    pub fn is_done(&self) -> bool {
        self.root.is_none() && self.tasks.is_empty()
    }

    /// Writes as much as fits in one change. The target must start with only its template's
    /// content: existing objects of the same kind are reused, and everything else is replaced.
    ///
    /// # Errors
    /// The edit fails. Nothing of this step is written, and the copy can't be continued.
    pub fn step(&mut self, edit: &mut Edit<'_>) -> Result<(), EditError> {
        if let Some(root) = self.root.take() {
            self.fill(edit, ObjId::Root, root)?;
        }
        let (mut steps, mut bytes, mut marks) = (0, 0, 0);
        while steps < MAX_STEPS && bytes < MAX_BYTES && marks < MAX_MARKS {
            let Some(task) = self.tasks.pop_front() else { break };
            bytes += task.bytes();
            if steps > 0 && bytes > MAX_BYTES {
                // A large value may need a whole change.
                self.tasks.push_front(task);
                break;
            }
            steps += 1;
            match task {
                Task::Put(object, key, subtree) => self.put(edit, object, key, subtree)?,
                Task::Append(text, mut run) => {
                    let chars = run.char_indices().nth(MAX_CHARS);
                    let end = chars.map_or(run.len(), |(byte, _)| byte);
                    let rest = run.split_off(end);
                    bytes += run.len();
                    let at = edit.view()?.length(text)?;
                    edit.splice_text(text, at, 0, &run)?;
                    if !rest.is_empty() {
                        self.tasks.push_front(Task::Append(text, rest));
                    }
                }
                Task::Block(text, attributes) => {
                    let at = edit.view()?.length(text)?;
                    let block = edit.split_block(text, at)?;
                    for (key, content) in &attributes {
                        edit.put_content(block, &key[..], content)?;
                    }
                    steps += attributes.len();
                }
                Task::Mark(text, mark) => {
                    marks += 1;
                    let Mark { start, end, name, value } = mark;
                    edit.mark(text, start..end, &name, value, Expand::default())?;
                }
                Task::Link(source) => {
                    edit.put_content(ObjId::Root, LINK, &source.content())?;
                }
            }
        }
        Ok(())
    }

    fn put(
        &mut self,
        edit: &mut Edit<'_>,
        object: ObjId,
        key: Option<String>,
        subtree: Subtree,
    ) -> Result<(), EditError> {
        let existing = match &key {
            Some(key) => edit.view()?.get(object, &key[..])?,
            None => None,
        };
        let made = match (subtree.kind(), existing, key) {
            (Some(kind), Some(Node::Object(of, existing)), _) if of == kind => existing,
            (Some(kind), _, Some(key)) => edit.put_object(object, key, kind)?,
            (Some(kind), _, None) => {
                let end = edit.view()?.length(object)?;
                edit.insert_object(object, end, kind)?
            }
            (None, _, key) => {
                let Subtree::Scalar(value) = subtree else { return Ok(()) };
                return match key {
                    Some(key) => edit.put(object, key, value),
                    None => {
                        let end = edit.view()?.length(object)?;
                        edit.insert(object, end, value)
                    }
                };
            }
        };
        self.fill(edit, made, subtree)
    }

    /// Queues the writes that fill an object, ahead of all other tasks.
    fn fill(
        &mut self,
        edit: &mut Edit<'_>,
        object: ObjId,
        subtree: Subtree,
    ) -> Result<(), EditError> {
        clear(edit, object, &subtree)?;
        let next: Vec<Task> = match subtree {
            Subtree::Scalar(_) => Vec::new(),
            Subtree::Map(map) => {
                let puts = map.into_iter().filter(|(key, _)| object != ObjId::Root || key != LINK);
                puts.map(|(key, subtree)| Task::Put(object, Some(key), subtree)).collect()
            }
            Subtree::List(items) => {
                items.into_iter().map(|subtree| Task::Put(object, None, subtree)).collect()
            }
            Subtree::Text(spans, marks) => {
                let spans = spans.into_iter().map(|span| match span {
                    Span::Text { text, .. } => Task::Append(object, text),
                    Span::Block(attributes) => Task::Block(object, attributes),
                });
                spans.chain(marks.into_iter().map(|mark| Task::Mark(object, mark))).collect()
            }
        };
        for task in next.into_iter().rev() {
            self.tasks.push_front(task);
        }
        Ok(())
    }
}

/// Removes whatever the template put into an object that the source doesn't have.
fn clear(edit: &mut Edit<'_>, object: ObjId, subtree: &Subtree) -> Result<(), EditError> {
    match subtree {
        Subtree::Scalar(_) => Ok(()),
        Subtree::Map(map) => {
            let keys = edit.view()?.keys(object)?.into_iter();
            keys.filter(|key| !map.contains_key(key)).try_for_each(|key| edit.delete(object, key))
        }
        Subtree::List(_) => {
            let count = edit.view()?.length(object)?;
            (0..count).rev().try_for_each(|index| edit.delete(object, Prop::Index(index)))
        }
        Subtree::Text(..) => {
            let length = edit.view()?.length(object)?;
            edit.splice_text(object, 0, length, "")
        }
    }
}
