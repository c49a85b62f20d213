//! `aether doc`.

mod diff;
mod edit;
mod presence;
mod version;
mod watch;

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::Path,
};

use aether_node_api::documents::AuthoredChange;
use aether_node_api::{
    client::ClientError,
    documents::{DocumentTurn, DocumentVersion},
    problem::Problem,
};
use aether_node_frame::{
    terminal::{Common, Connected, Output, input, output, unchanged, until_stopped},
    typed,
};
use anyhow::{Context as _, bail};
use comfy_table::{Cell, Color};

use self::diff::difference;
use super::cli::{Doc, DocArgs};
use crate::spaces::commands::{confirm, members};

/// The number of digits displayed of a change's hash.
const DIGITS: usize = 16;

/// The percentage of a document's capacity at which writers get a warning.
const NEARLY_FULL: u8 = 80;

pub(crate) async fn doc(common: &Common, command: Doc) -> anyhow::Result<()> {
    // While an editor is running, leave Ctrl-C for the editor to handle.
    if let Doc::Edit(doc) = &command {
        return edit::edit(common, doc).await;
    }
    // This command handles Ctrl-C itself, to clear its presence state on exit.
    if let Doc::Presence(args) = &command {
        return presence::presence(common, args).await;
    }
    let only_watches = matches!(command, Doc::Watch(_));
    until_stopped(only_watches, run(common, command)).await
}

async fn run(common: &Common, command: Doc) -> anyhow::Result<()> {
    match command {
        Doc::Show { paper: doc, at } => show(common, &doc, at.as_deref()).await,
        Doc::Edit(doc) => edit::edit(common, &doc).await,
        Doc::Write { paper: doc, file } => write(common, &doc, &file).await,
        Doc::Watch(watching) => watch::watch(common, &watching).await,
        Doc::History(doc) => history(common, &doc).await,
        Doc::Diff { paper: doc, from, to } => diff(common, &doc, &from, to.as_deref()).await,
        Doc::Undo(doc) => {
            let node = connect(common, &doc)?;
            let turn = node.client.undo_document(&doc.space, &doc.name).await;
            let none = "nothing to undo: this node has no recent edit; `aether doc history` lists \
                        earlier versions, and `aether doc show --at` prints one";
            print_undo_result(common, node.explain(turn)?, none)
        }
        Doc::Redo(doc) => {
            let node = connect(common, &doc)?;
            let turn = node.client.redo_document(&doc.space, &doc.name).await;
            let none = "nothing to redo: no recent undo, or the document was edited since";
            print_undo_result(common, node.explain(turn)?, none)
        }
        Doc::Copy { paper: doc, to } => copy(common, &doc, &to).await,
        Doc::Renew(doc) => renew(common, &doc).await,
        Doc::Delete { paper: doc, yes } => {
            let node = connect(common, &doc)?;
            if !yes {
                confirm(&doc.name, "This deletes every document of that name, on all nodes.")?;
            }
            node.explain(node.client.delete_document(&doc.space, &doc.name).await)
        }
        Doc::Presence(args) => presence::presence(common, &args).await,
    }
}

async fn renew(common: &Common, doc: &DocArgs) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let renewed = node.explain(node.client.renew_document(&doc.space, &doc.name).await)?;
    match common.output {
        Output::Json => output::json(&renewed)?,
        Output::Table => output::note(&output::sanitize(&format!(
            "{} goes on without its history; `aether space trash {}` has the earlier document, \
             and gets the edits of nodes that are away",
            doc.name, doc.space
        ))),
    }
    Ok(())
}

async fn copy(common: &Common, doc: &DocArgs, to: &str) -> anyhow::Result<()> {
    if matches!(to, "" | "." | "..") {
        bail!("invalid name {to:?} for the copy: not allowed in a URL path");
    }
    let node = connect(common, doc)?;
    let copied = node.client.copy_document(&doc.space, &doc.name, to).await;
    let copied = node.explain(copied)?;
    match common.output {
        Output::Json => output::json(&copied)?,
        Output::Table => {
            let from = output::sanitize(&doc.name);
            let to = output::sanitize(to);
            output::note(&format!("copied {from} to {to}; ask all users to switch to the copy"));
        }
    }
    Ok(())
}

/// Checks that the document's name can appear in a URL, and connects to the node.
fn connect(common: &Common, doc: &DocArgs) -> anyhow::Result<Connected> {
    if matches!(doc.name.as_str(), "" | "." | "..") {
        bail!("invalid document name {:?}: not allowed in a URL path", doc.name);
    }
    Connected::new(common, &doc.remote)
}

fn print_undo_result(common: &Common, turn: DocumentTurn, none: &str) -> anyhow::Result<()> {
    match (common.output, turn.done) {
        (Output::Json, _) => output::json(&turn)?,
        (Output::Table, true) => output::note("done"),
        (Output::Table, false) => output::note(none),
    }
    Ok(())
}

async fn show(common: &Common, doc: &DocArgs, at: Option<&str>) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let at = version::resolve(&node, doc, at).await?;
    if common.output == Output::Json {
        let found = node.client.document(&doc.space, &doc.name, at.as_deref()).await;
        return Ok(output::json(&node.explain(found)?)?);
    }
    let text = printable(&node, doc, at.as_deref()).await?;
    if text.is_empty() && is_unlisted(&node, doc).await {
        output::note("this node has no document of that name yet: see `aether space contents`");
    }
    let mut out = io::stdout().lock();
    if !out.is_terminal() {
        out.write_all(text.as_bytes())?;
        return Ok(out.flush()?);
    }
    text.lines().try_for_each(|line| writeln!(out, "{}", output::sanitize(line)))?;
    Ok(out.flush()?)
}

/// Whether the node says that its space has no such document.
async fn is_unlisted(node: &Connected, doc: &DocArgs) -> bool {
    let contents = node.client.space_contents(&doc.space).await;
    contents.is_ok_and(|all| !all.is_truncated && !all.documents.contains(&doc.name))
}

/// Returns a document's text, or its content as JSON if it has none.
async fn printable(
    node: &Connected,
    doc: &DocArgs,
    at: Option<&[String]>,
) -> anyhow::Result<String> {
    match node.client.document_text(&doc.space, &doc.name, at).await {
        Err(ClientError::Refused(Problem { status: 409, .. })) => {
            let found = node.explain(node.client.document(&doc.space, &doc.name, at).await)?;
            Ok(format!("{:#}\n", found.content))
        }
        text => node.explain(text),
    }
}

async fn write(common: &Common, doc: &DocArgs, file: &Path) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let source = file.to_owned();
    // Read on a blocking thread, so that Ctrl-C works however long the read takes.
    let text =
        aether_task::spawn_blocking(move || input::read_file(&source).and_then(typed::content));
    let text = text.await?.with_context(|| {
        let from = file.display();
        format!("failed to read {from} as UTF-8 text (`iconv` converts other encodings)")
    })?;
    let before = unchanged::look(node.client.document_text(&doc.space, &doc.name, None)).await;
    let is_same = before.as_ref() == Some(&text) && !is_unlisted(&node, doc).await;
    let written = node.client.write_document(&doc.space, &doc.name, None, text).await;
    let written = node.explain(written)?;
    unchanged::note_if(is_same, "the document already has this text");
    match common.output {
        Output::Json => output::json(&written)?,
        Output::Table => warn_if_full(doc, &written),
    }
    // An app may have a document of that name too. The write has succeeded even if this fails.
    if let Ok(standing) = node.client.space_standing(&doc.space).await {
        let warnings = standing.problems.iter().filter(|problem| problem.is_warning);
        warnings.for_each(|warning| output::note(&output::sanitize(&warning.message)));
    }
    Ok(())
}

fn warn_if_full(doc: &DocArgs, written: &DocumentVersion) {
    if let Some(warning) = nearly_full(&doc.space, &doc.name, written) {
        output::note(&warning);
    }
}

/// Returns a warning with advice if the document is nearly full.
fn nearly_full(space: &str, name: &str, written: &DocumentVersion) -> Option<String> {
    let full = written.full.filter(|full| *full >= NEARLY_FULL)?;
    let space = output::sanitize(space);
    let name = output::sanitize(name);
    Some(format!(
        "{name} is {full} % full, including its history; go on without the history: \
         `aether doc renew {space} {name}`"
    ))
}

async fn history(common: &Common, doc: &DocArgs) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let changes = node.client.document_history_with_users(&doc.space, &doc.name).await;
    let changes = node.explain(changes)?;
    if common.output == Output::Json {
        return Ok(output::json(&changes)?);
    }
    if changes.is_empty() {
        output::note("no changes yet; `aether doc edit` or `aether doc write` creates the first");
        return Ok(());
    }
    let names = members::names(&node, &doc.space).await?;
    let mut table = output::table(&["TIME", "AUTHOR", "OPERATIONS", "CHANGE"]);
    for AuthoredChange { change, user, .. } in &changes {
        let device = names.get(&change.author).cloned();
        let author = match user.as_ref().filter(|user| user.id != change.author.to_string()) {
            Some(user) if user.is_guest => format!(
                "{}, guest of {}",
                user.name,
                device.unwrap_or_else(|| user.node.to_string())
            ),
            Some(user) => device.unwrap_or_else(|| format!("{} ({})", user.name, user.node)),
            None => change.author.to_string(),
        };
        let hash = change.change.get(..DIGITS).unwrap_or(&change.change);
        let hash = match change.counts {
            true => Cell::new(hash),
            false => {
                let why = "its author's history forked, or an earlier change is missing";
                Cell::new(format!("{hash} ignored: {why}")).fg(Color::Red)
            }
        };
        table.add_row([
            Cell::new(output::sanitize(&change.time)),
            Cell::new(output::sanitize(&author)),
            Cell::new(change.operations),
            hash,
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

async fn diff(common: &Common, doc: &DocArgs, from: &str, to: Option<&str>) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let names = (from, to.unwrap_or("now"));
    let from = version::resolve(&node, doc, Some(from)).await?;
    let to = version::resolve(&node, doc, to).await?;
    let from = printable(&node, doc, from.as_deref()).await?;
    let to = printable(&node, doc, to.as_deref()).await?;
    if common.output == Output::Json {
        let texts = serde_json::json!({ "from": from, "to": to });
        return Ok(output::json(&texts)?);
    }
    let mut out = io::stdout().lock();
    let difference = difference(&from, &to, 3, output::is_coloured());
    if difference.is_empty() {
        output::note("no difference");
        return Ok(());
    }
    let name = output::sanitize(&doc.name);
    writeln!(out, "--- {name} {}\n+++ {name} {}", names.0, names.1)?;
    out.write_all(difference.as_bytes())?;
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_are_warned_before_a_document_is_full() {
        let warning =
            |full| nearly_full("team", "notes", &DocumentVersion { version: vec![], full });
        assert_eq!((warning(None), warning(Some(79))), (None, None));
        let warning = warning(Some(80)).unwrap();
        assert!(warning.contains("80 % full") && warning.contains("aether doc renew team notes"));
    }
}
