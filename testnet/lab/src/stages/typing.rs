//! All nodes type into one text concurrently, each appending to its own paragraph and occasionally
//! deleting one of its sentences. Midway, one node is killed with SIGKILL and restarted. In the end
//! all nodes have the same text, and each paragraph matches its writer's last edit.
//!
//! A writer reads the text and its version, edits the text, and submits it for a diff-based merge.
//! Concurrent edits move its paragraph, but none of its text may land in another paragraph.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::future::try_join_all;

use super::crash::{self, Writer};
use crate::{
    api::{Api, Document},
    lab::{Lab, now},
    report::{float, percentile},
};

const STAGE: &str = "type";

/// The number of sentences to type, unless [`SENTENCES_VARIABLE`] overrides it.
const SENTENCES: usize = 400;
const SENTENCES_VARIABLE: &str = "AETHER_TYPE_SENTENCES";

/// The number of sentences that a writer types between deletions.
const DELETE_EVERY: usize = 4;

const DOCUMENT: &str = "letter";

const WORDS: [&str; 12] = [
    "meadow",
    "über",
    "slowly",
    "seven",
    "lantern",
    "écoute",
    "river",
    "and",
    "then",
    "paper",
    "λόγος",
    "quiet",
];

/// The writers' planned edits and progress.
struct Workload {
    space: String,
    scripts: Vec<EditScript>,
    acknowledged: Cell<usize>,
    retried: Cell<usize>,
    times: RefCell<Vec<Duration>>,
}

/// One writer's planned edits: each successive revision of its paragraph, and the sentences that
/// remain at the end.
#[derive(Debug, PartialEq, Eq)]
struct EditScript {
    mark: String,
    revisions: Vec<String>,
    sentences: Vec<String>,
}

impl EditScript {
    /// Generates a node's edits. `draw` returns a random number below its argument.
    fn new(node: usize, count: usize, mut draw: impl FnMut(usize) -> usize) -> Self {
        let (mark, mut sentences) = (format!("[{node:03}]"), Vec::<String>::new());
        let render = |sentences: &[String]| format!("{mark} {}\n", sentences.concat());
        let mut revisions = vec![render(&sentences)];
        for number in 0..count {
            let words: Vec<&str> = (0..4 + draw(8)).map(|_| WORDS[draw(WORDS.len())]).collect();
            // The prefix makes each sentence unique.
            sentences.push(format!("{node:03}-{number:04} {}. ", words.join(" ")));
            revisions.push(render(&sentences));
            if (number + 1).is_multiple_of(DELETE_EVERY) {
                sentences.remove(draw(sentences.len()));
                revisions.push(render(&sentences));
            }
        }
        Self { mark, revisions, sentences }
    }

    /// Returns the start and end of the paragraph in a text, if present.
    fn find(&self, text: &str) -> Option<(usize, usize)> {
        let start = text.find(&self.mark)?;
        let length = text[start..].find('\n').map_or(text.len() - start, |end| end + 1);
        Some((start, start + length))
    }
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let sentences: usize = match std::env::var(SENTENCES_VARIABLE) {
        Ok(text) => {
            text.parse().with_context(|| format!("{SENTENCES_VARIABLE} is not a number"))?
        }
        Err(_) => SENTENCES,
    };
    let (space, ticket) = lab.cluster.nodes()[0].api()?.create_space("letters").await?;
    for node in &lab.cluster.nodes()[1..] {
        node.api()?.join_space(&ticket).await?;
    }
    let (nodes, each) = (lab.nodes(), sentences.div_ceil(lab.nodes()));
    let scripts =
        (0..nodes).map(|node| EditScript::new(node, each, |bound| lab.draw(bound))).collect();
    let (acknowledged, retried) = (Cell::new(0), Cell::new(0));
    let load = Workload { space, scripts, acknowledged, retried, times: RefCell::default() };

    let started = now();
    let edits: usize = load.scripts.iter().map(|script| script.revisions.len()).sum();
    let done = || load.acknowledged.get();
    crash::run_writers(lab, |writer| write(&load, writer), done, edits).await?;
    let took = started.elapsed();
    lab.report.measure(STAGE, "edits acknowledged", float(edits), "");
    let rate = float(edits) / took.as_secs_f64().max(0.001);
    lab.report.measure(STAGE, "rate, a kill in between", rate, "edits/s");
    for percent in [50, 99] {
        let millis = percentile(&load.times.borrow(), percent).as_secs_f64() * 1000.0;
        lab.report.measure(STAGE, &format!("edit until durable, p{percent}"), millis, "ms");
    }
    lab.report.measure(STAGE, "edits tried again", float(load.retried.get()), "");

    let ended = now();
    let document = wait_until_equal(lab, &load.space).await?;
    lab.report.time(STAGE, "one version and one text after", ended.elapsed());
    compare(lab, &load, &document.content.text);
    let mut forked = 0;
    for node in lab.cluster.nodes() {
        forked += node.api()?.space_state(&load.space).await?.status.forked;
    }
    lab.report.none(STAGE, "forked feeds", forked);
    Ok(())
}

/// Applies a node's edits. On the victim, a failed edit is retried after the restart.
async fn write(load: &Workload, mut writer: Writer) -> Result<()> {
    let node = writer.node;
    for number in 0..load.scripts[node].revisions.len() {
        while let Err(error) = step(load, node, &writer.api, number).await {
            writer.on_error(error, "an edit").await?;
            load.retried.set(load.retried.get() + 1);
        }
        load.acknowledged.set(load.acknowledged.get() + 1);
    }
    Ok(())
}

/// Edits a writer's paragraph into its next revision.
async fn step(load: &Workload, node: usize, api: &Api, number: usize) -> Result<()> {
    let (script, space) = (&load.scripts[node], &load.space);
    let Document { version, content } = api.document(space, DOCUMENT).await?;
    let (text, next) = (content.text, script.revisions[number].as_str());
    let place = script.find(&text);
    let there = place.map(|(start, end)| &text[start..end]);
    let before = number.checked_sub(1).map(|before| script.revisions[before].as_str());
    let started = now();
    match place {
        // The edit was applied, although the node died before responding.
        _ if there == Some(next) => return Ok(()),
        _ if there != before => bail!("node{node} typed {before:?} but read {there:?}"),
        // Insert at the start, the one position that concurrent edits can't shift.
        None => api.insert_text(space, DOCUMENT, 0, next).await?,
        Some((start, end)) => {
            let text = [&text[..start], next, &text[end..]].concat();
            api.merge_text(space, DOCUMENT, &version, text).await?;
        }
    }
    load.times.borrow_mut().push(started.elapsed());
    Ok(())
}

/// Waits until all nodes have the same version, checks that their texts match, and returns it.
async fn wait_until_equal(lab: &mut Lab, space: &str) -> Result<Document> {
    let (started, timeout) = (now(), lab.timeout());
    loop {
        lab.cluster.check()?;
        let requests = lab.cluster.nodes().iter().map(|node| async {
            let document = node.api()?.document(space, DOCUMENT).await;
            document.with_context(|| format!("failed to read the document from {}", node.name))
        });
        let mut found = try_join_all(requests).await?;
        let is_one_version = found.windows(2).all(|pair| pair[0].version == pair[1].version);
        let document = found.swap_remove(0);
        if is_one_version {
            let others = found.iter().filter(|other| other.content != document.content);
            lab.report.none(STAGE, "other texts of the same version", others.count());
            return Ok(document);
        }
        if started.elapsed() > timeout {
            bail!("different versions of the text after {timeout:?}");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Reports the differences between the text and the planned edits.
fn compare(lab: &mut Lab, load: &Workload, text: &str) {
    let (mut missing, mut twice, mut torn, mut typed) = (0, 0, 0, 0);
    for script in &load.scripts {
        for sentence in &script.sentences {
            let count = text.matches(sentence.as_str()).count();
            missing += usize::from(count == 0);
            twice += usize::from(count > 1);
        }
        let paragraph = script.find(text).map(|(start, end)| &text[start..end]);
        let last = script.revisions.last().map(String::as_str);
        torn += usize::from(paragraph != last);
        typed += last.map_or(0, |last| last.chars().count());
    }
    let chars = text.chars().count();
    lab.report.measure(STAGE, "size of the text", float(chars), "characters");
    lab.report.none(STAGE, "sentences missing", missing);
    lab.report.none(STAGE, "sentences there twice", twice);
    lab.report.none(STAGE, "paragraphs not as they were typed", torn);
    lab.report.none(STAGE, "characters that nobody typed", chars.saturating_sub(typed));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paper(node: usize) -> EditScript {
        let mut drawn = node;
        EditScript::new(node, 20, |bound| {
            drawn = (drawn * 31 + 7) % 1009;
            drawn % bound
        })
    }

    #[test]
    fn a_writer_types_and_strikes_out_and_knows_what_is_left() {
        let script = paper(1);
        assert_eq!(script.revisions.len(), 1 + 20 + 20 / DELETE_EVERY);
        assert_eq!(script.revisions[0], "[001] \n");
        assert_eq!(script.sentences.len(), 20 - 20 / DELETE_EVERY);
        let shorter = script.revisions.windows(2).filter(|pair| pair[1].len() < pair[0].len());
        assert_eq!(shorter.count(), 20 / DELETE_EVERY);
        let last = script.revisions.last().unwrap();
        assert_eq!(*last, format!("[001] {}\n", script.sentences.concat()));
        assert!(script.sentences.iter().all(|sentence| last.matches(sentence).count() == 1));
    }

    #[test]
    fn a_paragraph_is_found_among_others() {
        let (one, other) = (paper(1), paper(12));
        assert_eq!(one.find(""), None);
        let (first, second) = (&other.revisions[3], &one.revisions[5]);
        let text = format!("{first}{second}{first}");
        let (start, end) = one.find(&text).unwrap();
        assert_eq!((start, &text[start..end]), (first.len(), second.as_str()));
    }
}
