//! Comparing the order of two elements of a text (B8).
//!
//! A text is a tree (RGA: Roh et al., *Replicated abstract data types*, JPDC 2011). Each element is
//! a child of the one it was inserted after, siblings are ordered by descending id (number, then
//! the actor's bytes), and the text is the depth-first traversal. Inserts never change the relative
//! order of two elements, so a larger tree gives the same answer and a change's own elements can be
//! compared before they are in the index.
//!
//! The tree is never traversed. Spans of inserts form a smaller tree in which each node is attached
//! to an element of its parent. Every node stores its depth and a jump pointer to an ancestor,
//! chosen by depth alone (Myers, *An applicative random-access stack*, IPL 1983). Two consecutive
//! jumps of equal length combine into one longer jump, so any ancestor, including the lowest common
//! ancestor, is O(log spans) steps away.
//!
//! *Invariant*: nodes of equal depth jump to equal depths. *Cost*: 16 bytes per span; a query takes
//! O(log² spans) steps, however deep a malicious author makes the tree.

use std::cmp::Ordering;

use super::index::rows::{Id, Place};

/// A span's depth and jump pointer in the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The depth in the tree. The root, which stands for the start of the text, has depth 0.
    depth: u32,
    /// The first element of the jump's target span.
    jump: Id,
}

impl Link {
    const HEAD: Self = Self { depth: 0, jump: Id::NONE };
}

/// Access to the spans of a text. The root, which stands for the start of the text, is not a span
/// and is never queried.
pub(super) trait Tree {
    /// Returns the first element and the location of the span that contains `element`.
    fn span(&self, element: Id) -> Option<(Id, Place)>;
    /// Returns the link of the span that starts with this element.
    fn link(&self, first: Id) -> Option<Link>;
    /// Compares ids by number, then by the actor's bytes.
    fn compare(&self, one: Id, other: Id) -> Ordering;
}

/// Returns the depth and jump pointer of a node: either the root, or the span that starts at
/// `first`.
fn link(tree: &impl Tree, first: Id) -> Option<Link> {
    if first == Id::NONE { Some(Link::HEAD) } else { tree.link(first) }
}

/// Returns the tree node that contains an element. The root is a node of its own.
fn node(tree: &impl Tree, element: Id) -> Option<Id> {
    if element == Id::NONE { Some(Id::NONE) } else { tree.span(element).map(|(first, _)| first) }
}

/// Returns the element that a span was inserted after.
fn origin(tree: &impl Tree, first: Id) -> Option<Id> {
    match tree.span(first)?.1 {
        Place::After(element) => Some(element),
        Place::Key(_) | Place::In(_) => None,
    }
}

fn parent(tree: &impl Tree, first: Id) -> Option<Id> {
    node(tree, origin(tree, first)?)
}

/// Computes the depth and jump pointer of a new span inserted after `element`. Returns `None` if
/// `element` isn't in a text.
pub(super) fn attach(tree: &impl Tree, element: Id) -> Option<Link> {
    let above = node(tree, element)?;
    let one = link(tree, above)?;
    let two = link(tree, one.jump)?;
    let three = link(tree, two.jump)?;
    let even = one.depth - two.depth == two.depth - three.depth;
    let jump = if even { two.jump } else { above };
    Some(Link { depth: one.depth.checked_add(1)?, jump })
}

/// Returns the ancestor at `depth`, which must not exceed the span's own depth.
fn ancestor(tree: &impl Tree, mut first: Id, depth: u32) -> Option<Id> {
    loop {
        let here = link(tree, first)?;
        if here.depth <= depth {
            return Some(first);
        }
        let far = link(tree, here.jump)?.depth >= depth;
        first = if far { here.jump } else { parent(tree, first)? };
    }
}

/// The path to an element from the lowest common ancestor of two elements.
#[derive(Clone, Copy)]
struct Path {
    /// The element at which the path leaves the common ancestor's span, or the target element if it
    /// lies within that span.
    exit: Id,
    /// The child span that the path continues in.
    branch: Option<Id>,
}

/// Finds where the paths to two elements diverge.
fn diverge(tree: &impl Tree, one: Id, other: Id) -> Option<(Path, Path)> {
    let (first, second) = (node(tree, one)?, node(tree, other)?);
    let depths = (link(tree, first)?.depth, link(tree, second)?.depth);
    let depth = depths.0.min(depths.1);
    let (mut a, mut b) = (ancestor(tree, first, depth)?, ancestor(tree, second, depth)?);
    if a == b {
        let path = |element, node, deep: u32| {
            if deep == depth {
                return Some(Path { exit: element, branch: None });
            }
            let branch = ancestor(tree, node, depth + 1)?;
            Some(Path { exit: origin(tree, branch)?, branch: Some(branch) })
        };
        return Some((path(one, first, depths.0)?, path(other, second, depths.1)?));
    }
    loop {
        let above = (parent(tree, a)?, parent(tree, b)?);
        if above.0 == above.1 {
            let path = |branch| Some(Path { exit: origin(tree, branch)?, branch: Some(branch) });
            return Some((path(a)?, path(b)?));
        }
        let jumps = (link(tree, a)?.jump, link(tree, b)?.jump);
        (a, b) = if jumps.0 == jumps.1 { above } else { jumps };
    }
}

/// Whether `one` precedes `other` in the text. Either may be the root. Returns `None` if either
/// isn't in a text.
///
/// Both must be in the same text.
pub(super) fn is_before(tree: &impl Tree, one: Id, other: Id) -> Option<bool> {
    if one == other || other == Id::NONE {
        return Some(false);
    }
    if one == Id::NONE {
        return Some(true);
    }
    let (a, b) = diverge(tree, one, other)?;
    Some(match a.exit.counter.cmp(&b.exit.counter) {
        Ordering::Equal => match (a.branch, b.branch) {
            (None, _) => true,
            (_, None) => false,
            (Some(a), Some(b)) => tree.compare(a, b).is_gt(),
        },
        Ordering::Less => goes_first(tree, a),
        Ordering::Greater => !goes_first(tree, b),
    })
}

/// Whether the path's target comes before the elements that follow `path.exit` in the common
/// ancestor's span.
fn goes_first(tree: &impl Tree, path: Path) -> bool {
    let Id { log, counter } = path.exit;
    let next = Id { log, counter: counter + 1 };
    path.branch.is_none_or(|branch| tree.compare(branch, next).is_gt())
}

#[cfg(test)]
mod tests;
