//! Three-way merge: applies an edit of an earlier version of a text to the current text.
//!
//! An external edit consists of the text at some version (the base) and the resulting text. Their
//! diff is a list of hunks: ranges of the base and their replacements. Characters have stable ids,
//! so each hunk is applied at the current position of its base characters.
//!
//! **Invariant:** concurrent deletions and insertions are preserved, even insertions inside a range
//! that a hunk deletes, and every base character that neither side deleted remains.
//!
//! A replacement is inserted after the character just before the end of its range. If that
//! character was deleted, it is inserted before the next character. If both were deleted, it is
//! inserted after the nearest surviving earlier character.
//!
//! Clients resend an edit whose response was lost. A hunk is therefore skipped if this node has
//! already inserted its whole replacement in place of the same range.
//!
//! A document retains everything ever written and has a size limit, so unchanged text isn't
//! rewritten: an hourly report written by a script costs only the numbers that changed.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, Instant},
};

use similar::{DiffTag, DiffableStr as _};

use super::{
    ChangeError, Document, DocumentError,
    proto::{
        ChangeHash,
        anchor::{Anchor, Bias},
        content::{Node, ObjId, OpRef},
        edit::{Edit, EditError},
        view::{View, ViewError},
        weight::DEFAULT_LIMIT,
    },
    tokens::diff_tokens,
};

/// Maximum operations per edit. Together with any pending operations, they fit in one change.
const MAX_OPS: usize = 50_000;

/// Time limit for diffing, after which the remainder becomes a single hunk.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Limit on the number of hunks multiplied by the elements scanned per hunk. Amounts to a few
/// seconds of work.
const MAX_SCANNED: usize = 1 << 28;

impl Document {
    /// Replaces the text at the top-level `key` with `new`, writing only the difference. The edit
    /// is atomic, on peers too, and durable when this returns.
    ///
    /// `base` is the [version](Self::version) that `new` was edited from, for example in an
    /// external editor. Insertions and deletions made since then are preserved, and repeating the
    /// call on this node doesn't insert the same text twice. Without `base`, the text becomes
    /// exactly `new`.
    ///
    /// Diffing needs about 50 times the size of the text in memory, and blocks other uses of the
    /// document for up to a few seconds.
    ///
    /// ```no_run
    /// # async fn example(space: aether_crdt::Space) -> Result<(), aether_crdt::ChangeError> {
    /// use aether_crdt::document::{TEXT, Template};
    ///
    /// let notes = space.document_from("notes", &Template::text());
    /// notes.replace_text(TEXT, None, "milk\n".into()).await?;
    /// let base = notes.version().await?;
    /// // Two independent edits of the same version: both lines are kept.
    /// notes.replace_text(TEXT, Some(base.clone()), "eggs\nmilk\n".into()).await?;
    /// notes.replace_text(TEXT, Some(base), "milk\ntea\n".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the document doesn't have the version `base`, has no text at `key`, or would exceed
    /// its size limit ([`EditError::TooLarge`]), and with the errors of [`commit`](Self::commit).
    pub async fn replace_text(
        &self,
        key: &str,
        base: Option<Vec<ChangeHash>>,
        new: String,
    ) -> Result<(), ChangeError> {
        let base = match base {
            Some(version) => Some(self.text_at(key.to_owned(), version).await?),
            None => None,
        };
        let key = key.to_owned();
        let weight = self.weight().await?;
        // The diff is computed inside the edit, so that concurrent replacements are serialized
        // rather than interleaved.
        let begin = move |edit: &mut Edit<'_>| -> Result<(ObjId, Merge), EditError> {
            let view = edit.view()?;
            let text = object_at(&view, &key)?;
            let base = base.clone().map_or_else(|| Text::new(&view, text), Ok)?;
            Ok((text, Merge::new(base, &new, weight)))
        };
        let small = move |edit: &mut Edit<'_>| {
            let (text, mut merge) = begin(edit)?;
            if !merge.is_small() {
                return Ok(Some((merge.size(), begin)));
            }
            merge.step(edit, text)?;
            Ok(None)
        };
        let Some((size, begin)) = self.commit(small).await? else { return Ok(()) };
        if self.weight().await?.saturating_add(size as u64) >= DEFAULT_LIMIT {
            // Fail before doing all the work.
            return Err(EditError::TooLarge.into());
        }
        let mut begun = None;
        let part = move |edit: &mut Edit<'_>| {
            let (text, merge) = match &mut begun {
                Some(begun) => begun,
                None => begun.insert(begin(edit)?),
            };
            merge.step(edit, *text)?;
            Ok(merge.is_done())
        };
        self.commit_in_parts(part).await
    }

    async fn text_at(&self, key: String, version: Vec<ChangeHash>) -> Result<Text, DocumentError> {
        Ok(self.view_at(version, move |view| Text::new(view, object_at(view, &key)?)).await??)
    }
}

/// Returns the object at a top-level key.
fn object_at(view: &View<'_>, key: &str) -> Result<ObjId, ViewError> {
    view.get(ObjId::Root, key)?.as_ref().and_then(Node::object).ok_or(ViewError::NotFound)
}

/// A range of the base and its replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hunk {
    old: Range<usize>,
    new: Vec<char>,
    /// Where to insert the next chunk. A large replacement is inserted in chunks from back to
    /// front, and this is `None` until the first one is written.
    before: Option<Anchor>,
}

impl Hunk {
    /// Creates a hunk without the common prefix and suffix; `None` if nothing remains.
    fn new(from: usize, old: &str, new: &str) -> Option<Self> {
        let old: Vec<char> = old.chars().collect();
        let new: Vec<char> = new.chars().collect();
        let head = old.iter().zip(&new).take_while(|(one, other)| one == other).count();
        let old = &old[head..];
        let new = &new[head..];
        let pairs = old.iter().rev().zip(new.iter().rev());
        let tail = pairs.take_while(|(one, other)| one == other).count();
        let old = old.len() - tail;
        let new = &new[..new.len() - tail];
        let range = from + head..from + head + old;
        (old > 0 || !new.is_empty()).then(|| Self { old: range, new: new.into(), before: None })
    }
}

/// A text at a version.
#[derive(Clone, Debug)]
struct Text {
    text: String,
    /// The ids of the characters.
    elements: Vec<OpRef>,
    /// Whether the text has marks. If so, applying each hunk scans the whole text.
    has_marks: bool,
}

impl Text {
    fn new(view: &View<'_>, text: ObjId) -> Result<Self, ViewError> {
        let elements = view.elements(text)?;
        let has_marks = view.has_marks();
        Ok(Self { text: view.text(text)?, elements, has_marks })
    }
}

/// An edit that is applied in one or more steps.
#[derive(Debug)]
struct Merge {
    /// The characters of the base.
    base: Vec<OpRef>,
    /// The remaining hunks, in order.
    hunks: Vec<Hunk>,
    has_started: bool,
}

impl Merge {
    /// Prepares the edit from `base` to `to`, in a document of the given weight.
    fn new(base: Text, to: &str, weight: u64) -> Self {
        let weight = usize::try_from(weight).unwrap_or(usize::MAX);
        // Applying a hunk scans the document's whole history. If the text has marks, it scans only
        // the text, but more slowly.
        let scanned = if base.has_marks { base.elements.len() } else { weight };
        let hunks = hunks(&base.text, to, (MAX_SCANNED / scanned.max(1)).max(1));
        Self { base: base.elements, hunks, has_started: false }
    }

    const fn is_done(&self) -> bool {
        self.hunks.is_empty()
    }

    /// Returns the number of characters to delete and insert.
    fn size(&self) -> usize {
        self.hunks.iter().map(|hunk| hunk.old.len() + hunk.new.len()).sum()
    }

    /// Whether the merge fits in one step.
    fn is_small(&self) -> bool {
        self.size() <= MAX_OPS
    }

    /// Applies as much as fits in one edit, back to front so that earlier positions stay valid.
    fn step(&mut self, edit: &mut Edit<'_>, text: ObjId) -> Result<(), EditError> {
        let now = edit.view()?.elements(text)?;
        let positions = Positions::new(&self.base, &now);
        if !std::mem::replace(&mut self.has_started, true) && now != self.base {
            let chars: Vec<char> = edit.view()?.text(text)?.chars().collect();
            let own: Vec<_> = now.iter().map(|element| element.actor == edit.actor()).collect();
            self.hunks.retain(|hunk| !positions.is_applied(hunk, &chars, &own));
        }
        let mut budget = MAX_OPS;
        while budget > 0
            && let Some(mut hunk) = self.hunks.pop()
        {
            if !insert(edit, text, &mut hunk, &positions, &mut budget)?
                || !delete(edit, text, &hunk, &positions, &mut budget)?
            {
                self.hunks.push(hunk);
                break;
            }
        }
        Ok(())
    }
}

/// Inserts a hunk's characters, last piece first. Returns whether all were inserted.
fn insert(
    edit: &mut Edit<'_>,
    text: ObjId,
    hunk: &mut Hunk,
    positions: &Positions,
    budget: &mut usize,
) -> Result<bool, EditError> {
    if hunk.new.is_empty() {
        return Ok(true);
    }
    let behind = match &hunk.before {
        Some(anchor) => edit.view()?.position(anchor)?,
        None => None,
    };
    let at = behind.unwrap_or_else(|| positions.after(hunk.old.end));
    let piece = hunk.new.split_off(hunk.new.len().saturating_sub(*budget));
    *budget -= piece.len();
    edit.splice_text(text, at, 0, &piece.into_iter().collect::<String>())?;
    if hunk.new.is_empty() {
        return Ok(true);
    }
    hunk.before = edit.view()?.anchor(text, at, Bias::After)?;
    Ok(false)
}

/// Deletes the remainder of a hunk's range, from its end. Returns whether all was deleted.
fn delete(
    edit: &mut Edit<'_>,
    text: ObjId,
    hunk: &Hunk,
    positions: &Positions,
    budget: &mut usize,
) -> Result<bool, EditError> {
    let there: Vec<usize> = positions.at[hunk.old.clone()].iter().flatten().copied().collect();
    let left = there.len().saturating_sub(*budget);
    *budget -= there.len() - left;
    for run in there[left..].chunk_by(|one, next| one + 1 == *next).rev() {
        edit.splice_text(text, run[0], run.len(), "")?;
    }
    Ok(left == 0)
}

/// The current positions of the base's characters.
#[derive(Debug)]
struct Positions {
    at: Vec<Option<usize>>,
    /// For each offset in the base text, the current range between the nearest surviving base
    /// characters on either side.
    gaps: Vec<Range<usize>>,
}

impl Positions {
    fn new(base: &[OpRef], now: &[OpRef]) -> Self {
        let head = base.iter().zip(now).take_while(|(one, other)| one == other).count();
        let pairs = base[head..].iter().rev().zip(now[head..].iter().rev());
        let tail = pairs.take_while(|(one, other)| one == other).count();
        let middle = head..now.len() - tail;
        let found: BTreeMap<&OpRef, usize> = now[middle.clone()].iter().zip(middle).collect();
        let at = base.iter().enumerate().map(|(index, element)| {
            if index < head {
                Some(index)
            } else if index >= base.len() - tail {
                Some(index + now.len() - base.len())
            } else {
                found.get(element).copied()
            }
        });
        let at: Vec<Option<usize>> = at.collect();
        let mut gaps = vec![0..now.len(); base.len() + 1];
        for (index, place) in at.iter().enumerate() {
            gaps[index + 1].start = place.map_or(gaps[index].start, |place| place + 1);
        }
        for (index, place) in at.iter().enumerate().rev() {
            gaps[index].end = place.unwrap_or(gaps[index + 1].end);
        }
        Self { at, gaps }
    }

    /// Returns the insertion point for text that follows the first `count` base characters.
    fn after(&self, count: usize) -> usize {
        let (before, after) = self.at.split_at(count);
        match (before.last(), after.first()) {
            (Some(Some(last)), _) => last + 1,
            (_, Some(Some(next))) => *next,
            (Some(None), None) => self.gaps[count].end,
            _ => self.gaps[count].start,
        }
    }

    /// Whether a hunk was already applied: its range is deleted, and this node's insertions there
    /// equal its replacement.
    fn is_applied(&self, hunk: &Hunk, chars: &[char], own: &[bool]) -> bool {
        let there = self.gaps[hunk.old.start].start..self.gaps[hunk.old.end].end;
        let is_gone = self.at[hunk.old.clone()].iter().all(Option::is_none);
        let put = there.filter(|index| own.get(*index) == Some(&true));
        is_gone && !hunk.new.is_empty() && put.filter_map(|index| chars.get(index)).eq(&hunk.new)
    }
}

/// Diffs two texts into at most `max` hunks, coalescing neighbours if necessary.
fn hunks(from: &str, to: &str, max: usize) -> Vec<Hunk> {
    let fine = diff_lines(from, to, deadline());
    if fine.len() <= max {
        return fine;
    }
    let from: Vec<char> = from.chars().collect();
    fine.chunks(fine.len().div_ceil(max)).filter_map(|some| coalesce(some, &from)).collect()
}

/// Coalesces hunks, and the text between them, into one hunk.
fn coalesce(hunks: &[Hunk], from: &[char]) -> Option<Hunk> {
    let (first, rest) = hunks.split_first()?;
    let mut all = first.clone();
    for hunk in rest {
        all.new.extend(&from[all.old.end..hunk.old.start]);
        all.new.extend(&hunk.new);
        all.old.end = hunk.old.end;
    }
    Some(all)
}

#[expect(clippy::disallowed_methods, reason = "the limit on diffing is in real time")]
fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Diffs by line, refining to words where the lines are similar.
fn diff_lines(from: &str, to: &str, deadline: Instant) -> Vec<Hunk> {
    let old_lines = from.tokenize_lines();
    let new_lines = to.tokenize_lines();
    let mut hunks = Vec::new();
    let mut at = 0;
    for op in diff_tokens(&old_lines, &new_lines, deadline) {
        let old = &old_lines[op.old_range()];
        let new = &new_lines[op.new_range()];
        if op.tag() == DiffTag::Equal {
            at += length(&old.concat());
            continue;
        }
        let pairs: Vec<(String, String)> = match old.len() == new.len() {
            // With equal line counts, compare line by line: usually only some values in each line
            // have changed.
            true => old.iter().zip(new).map(|(&old, &new)| (old.into(), new.into())).collect(),
            false => vec![(old.concat(), new.concat())],
        };
        let mut old_rest = String::new();
        let mut new_rest = String::new();
        for (old, new) in pairs {
            let fine = diff_words(at, &old, &new, deadline);
            at += length(&old);
            if let Some(fine) = fine {
                let before = at - length(&old) - length(&old_rest);
                hunks.extend(Hunk::new(before, &old_rest, &new_rest));
                old_rest.clear();
                new_rest.clear();
                hunks.extend(fine);
            } else {
                old_rest += &old;
                new_rest += &new;
            }
        }
        hunks.extend(Hunk::new(at - length(&old_rest), &old_rest, &new_rest));
    }
    hunks
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// Diffs lines by word. Returns `None` if less than half of the text matches, since such matches
/// are coincidental.
fn diff_words(at: usize, old: &str, new: &str, deadline: Instant) -> Option<Vec<Hunk>> {
    let old_words = words(old);
    let new_words = words(new);
    let mut hunks = Vec::new();
    let mut begin = at;
    let mut alike = 0;
    for op in diff_tokens(&old_words, &new_words, deadline) {
        let was = old_words[op.old_range()].concat();
        match op.tag() {
            DiffTag::Equal => alike += length(&was),
            _ => hunks.extend(Hunk::new(begin, &was, &new_words[op.new_range()].concat())),
        }
        begin += length(&was);
    }
    (4 * alike >= length(old) + length(new)).then_some(hunks)
}

/// Splits a text into words. Separators and scripts without spaces are split by character.
fn words(text: &str) -> Vec<&str> {
    let is_word = |char: char| char.is_alphanumeric() && char < '\u{2e80}';
    let mut words = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let end = match is_word(first) {
            true => rest.find(|char| !is_word(char)).unwrap_or(rest.len()),
            false => first.len_utf8(),
        };
        let (word, behind) = rest.split_at(end);
        words.push(word);
        rest = behind;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::proto::{
        ActorId, Kind,
        body::{Body, Settings},
        content::TextUnit,
        weight::DEFAULT_LIMIT,
    };

    fn body(actor: u8) -> Body {
        let unit = TextUnit::CodePoint;
        let settings = Settings { actor: ActorId([actor; 16]), unit, limit: DEFAULT_LIMIT };
        Body::new(settings)
    }

    /// Creates the text `base`, then applies the splices `others` to it.
    fn text(base: &str, others: &[(usize, usize, &str)]) -> (Body, ObjId, Text) {
        let mut body = body(1);
        let made = body.edit(|edit| -> Result<_, EditError> {
            let text = edit.put_object(ObjId::Root, "text", Kind::Text)?;
            edit.splice_text(text, 0, 0, base)?;
            Ok((text, Text::new(&edit.view()?, text)?))
        });
        let ((text, was), _) = made.unwrap();
        body.commit(0).unwrap();
        for (at, delete, insert) in others {
            body.edit(|edit| edit.splice_text(text, *at, *delete, insert)).unwrap();
        }
        body.commit(0).unwrap();
        (body, text, was)
    }

    /// Merges an edit of the base. Returns the resulting text and the number of steps.
    fn merged(base: &str, others: &[(usize, usize, &str)], to: &str) -> (String, usize) {
        let (mut body, text, was) = text(base, others);
        let mut merge = Merge::new(was, to, 1);
        let mut steps = 0;
        while !merge.is_done() {
            body.edit(|edit| merge.step(edit, text)).unwrap();
            body.commit(0).unwrap();
            steps += 1;
        }
        (body.view().unwrap().text(text).unwrap(), steps)
    }

    #[test]
    fn what_nobody_else_touched_becomes_what_it_is_to_be() {
        let texts = ["", "a", "one\ntwo\nthree\n", "one\ntoo\nthree", "zwölf\n", "three\ntwo\n\n"];
        for from in texts {
            for to in texts {
                assert_eq!(merged(from, &[], to).0, to, "{from:?}");
            }
        }
    }

    #[test]
    fn what_others_wrote_and_deleted_meanwhile_stays_so() {
        // Concurrent edits in another line, and before, after and inside the edited range.
        assert_eq!(merged("a\nb\nc\n", &[(0, 1, "A")], "a\nb\nc!\n").0, "A\nb\nc!\n");
        assert_eq!(merged("hello", &[(5, 0, " you")], "hello!").0, "hello! you");
        assert_eq!(merged("hello", &[(0, 0, "> ")], "hello!").0, "> hello!");
        assert_eq!(merged("one two three", &[(4, 0, "X")], "one three").0, "one Xthree");
        // The neighbouring characters were deleted.
        assert_eq!(merged("hello", &[(4, 1, "p")], "hello!").0, "hellp!");
        assert_eq!(merged("a b c", &[(2, 1, "")], "a b! c").0, "a ! c");
        assert_eq!(merged("a b c", &[(1, 4, "")], "a b! c").0, "a!");
        assert_eq!(merged("abc", &[(0, 3, "")], "abXc").0, "X");
        // Overlapping deletions.
        assert_eq!(merged("abcdef", &[(1, 2, "")], "aef").0, "aef");
    }

    #[test]
    fn an_edit_that_is_sent_again_is_done_once() {
        let send = |body: &mut Body, text: ObjId, was: &Text, to: &str| {
            let mut merge = Merge::new(was.clone(), to, 1);
            body.edit(|edit| merge.step(edit, text)).unwrap();
            (body.commit(0).unwrap(), body.view().unwrap().text(text).unwrap())
        };
        for (base, to) in [("hello", "hello!"), ("a b c", "a x c"), ("", "new"), ("a\nb", "b")] {
            let (mut body, text, was) = text(base, &[]);
            assert!(send(&mut body, text, &was, to).0.is_some());
            assert_eq!(send(&mut body, text, &was, to), (None, to.into()), "{base:?}");
        }
        // The same insertion by another node is a separate edit.
        let (mut first, text, was) = text("hello", &[]);
        send(&mut first, text, &was, "hello!");
        let mut second = body(2);
        for (actor, change) in first.changes().unwrap() {
            second.take(&change.bytes, &actor, |_| true).unwrap();
        }
        second.apply().unwrap();
        assert_eq!(send(&mut second, text, &was, "hello!").1, "hello!!");
    }

    #[test]
    fn what_is_too_long_for_one_edit_is_done_in_several() {
        let long: String = (0..120_000).map(|n| char::from(b'a' + (n % 26) as u8)).collect();
        let to = format!("head {long} tail");
        assert_eq!(merged("head tail", &[(9, 0, "!")], &to), (format!("{to}!"), 3));
        assert_eq!(merged(&to[..90_000], &[(1, 0, "!")], "h"), ("h!".into(), 2));
    }

    #[test]
    fn differences_are_small_where_lines_are_alike_and_whole_where_they_are_not() {
        let of = |from: &str, to: &str| {
            let hunk = |hunk: Hunk| (hunk.old, hunk.new.into_iter().collect::<String>());
            hunks(from, to, usize::MAX).into_iter().map(hunk).collect::<Vec<_>>()
        };
        assert_eq!(of("a line\nb\n", "a fine line\nb\n"), [(2..2, "fine ".into())]);
        let new = "another text now\n";
        assert_eq!(of("x\nfirst words\n", &format!("x\n{new}")).len(), 1);
        // Only the numbers that changed in a report are rewritten, even if lines are added.
        let report = |count: usize, load: usize| -> String {
            (0..count).map(|host| format!("host {host} load 0.{}\n", load * 100 + host)).collect()
        };
        let changed: usize =
            of(&report(90, 1), &report(90, 2)).iter().map(|(old, _)| old.len()).sum();
        assert_eq!(changed, 90, "a digit each");
        assert!(of(&report(90, 1), &report(91, 2)).len() >= 90, "all digits and a line");
        // Hunks are coalesced to fit the edit's time budget.
        let from = report(90, 1);
        let to = report(90, 2);
        let few = hunks(&from, &to, 7);
        assert!((2..=7).contains(&few.len()));
        let mut made: Vec<char> = from.chars().collect();
        for hunk in few.into_iter().rev() {
            made.splice(hunk.old, hunk.new);
        }
        assert_eq!(made.into_iter().collect::<String>(), to);
    }
}
