//! `aether doc edit`.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use aether_node_api::documents::DocumentVersion;
use aether_node_frame::{
    system,
    terminal::{Common, Output, output},
    typed::content,
};
use anyhow::{Context as _, bail};
use tempfile::TempPath;

use super::{connect, warn_if_full};
use crate::documents::cli::DocArgs;

/// The shortest plausible editing session. An editor that exits sooner probably didn't wait for the
/// user.
const MIN_EDIT_TIME: Duration = Duration::from_secs(2);

pub(super) async fn edit(common: &Common, doc: &DocArgs) -> anyhow::Result<()> {
    let node = connect(common, doc)?;
    let document = node.client.document(&doc.space, &doc.name, None).await;
    let base = node.explain(document)?.version;
    let text = node.client.document_text(&doc.space, &doc.name, Some(&base)).await;
    let text = node.explain(text)?;
    let mut file = tempfile::Builder::new()
        .prefix("aether-")
        .suffix(&suffix(&doc.name))
        .tempfile()
        .context("failed to create a temporary file")?;
    file.write_all(text.as_bytes()).context("failed to write the temporary file")?;
    // Editors on Windows can't save a file that another program has open.
    let file = file.into_temp_path();
    // Ctrl-C in the editor or its shell must not lose the user's edits.
    let _caught = system::catch_interrupt()?;
    let started = now();
    let ran = run(&file).await;
    let typed = read(&file).map(|typed| strip_added_newline(&text, typed));
    let typed = match (ran, typed) {
        (Ok(()), Ok(typed)) => typed,
        (Err(error), Ok(typed)) if typed == text => return Err(error),
        (ran, typed) => {
            let error = ran.and(typed.map(drop)).expect_err("the editor or the read failed");
            return Err(error.context(format!("nothing was written; {}", persist(file)?)));
        }
    };
    if typed == text {
        // GUI editors keep running after their command has exited.
        if started.elapsed() < MIN_EDIT_TIME {
            let path = file.display().to_string();
            let kept = persist(file)?;
            let space = &doc.space;
            let name = &doc.name;
            bail!(
                "the editor exited immediately without changes; {kept}. If it opened a window, \
                 save the file there and run `aether doc write {space} {name} {path}`. Next time, \
                 make the editor wait, as in EDITOR='code --wait'"
            );
        }
        output::note("nothing was changed");
        return Ok(());
    }
    let writing = node.client.write_document(&doc.space, &doc.name, Some(&base), typed);
    let written = tokio::select! {
        written = writing => node.explain(written),
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!(
            "interrupted before the document was written"
        )),
    };
    match written {
        Ok(written) => print_written(common, doc, &written),
        Err(error) => {
            let space = &doc.space;
            let name = &doc.name;
            let again = format!("aether doc write {space} {name} FILE");
            Err(error.context(format!(
                "{}; to overwrite the document with it, run `{again}`",
                persist(file)?
            )))
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "measures real time spent in the editor")]
fn now() -> Instant {
    Instant::now()
}

fn print_written(common: &Common, doc: &DocArgs, written: &DocumentVersion) -> anyhow::Result<()> {
    match common.output {
        Output::Json => output::json(written)?,
        Output::Table => {
            output::note("written");
            warn_if_full(doc, written);
        }
    }
    Ok(())
}

/// Persists the edited file and returns a message with its path.
fn persist(file: TempPath) -> anyhow::Result<String> {
    let path: PathBuf = file.keep().context("can't keep the edited file")?;
    Ok(format!("your text is saved in {}", path.display()))
}

/// Returns the temporary file's extension, from which editors infer the file type.
fn suffix(name: &str) -> String {
    let extension = Path::new(name).extension().and_then(|extension| extension.to_str());
    let is_plain = |extension: &&str| {
        !extension.is_empty() && extension.chars().all(|c| c.is_ascii_alphanumeric())
    };
    format!(".{}", extension.filter(is_plain).unwrap_or("txt"))
}

/// Strips a final newline that the original didn't have: many editors add one on save.
fn strip_added_newline(before: &str, mut typed: String) -> String {
    if !before.is_empty() && !before.ends_with('\n') && typed.ends_with('\n') {
        typed.pop();
    }
    typed
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read(path).and_then(content).context("failed to read the edited file as UTF-8")
}

/// Runs the editor. As in other programs, the configured editor may be a command with arguments.
async fn run(path: &Path) -> anyhow::Result<()> {
    let named = |name| std::env::var(name).ok().filter(|editor| !editor.trim().is_empty());
    let editor = named("VISUAL").or_else(|| named("EDITOR"));
    let editor = editor.unwrap_or_else(|| system::EDITOR.to_owned());
    let mut command = system::shell_on(&editor, path);
    let status = command.status().await.with_context(|| format!("can't run {editor:?}"))?;
    if !status.success() {
        bail!("the editor {editor:?} failed ({status}); set $VISUAL or $EDITOR to use another");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_ends_as_the_document_is_named() {
        for (name, end) in [
            ("notes", ".txt"),
            ("a.md", ".md"),
            ("a b/c.rs", ".rs"),
            ("x.", ".txt"),
            ("a.b c", ".txt"),
        ] {
            assert_eq!(suffix(name), end, "{name}");
        }
    }

    #[test]
    fn a_newline_that_an_editor_adds_is_taken_away() {
        assert_eq!(strip_added_newline("a", "ab\n".into()), "ab");
        assert_eq!(strip_added_newline("a\n", "ab\n".into()), "ab\n");
        assert_eq!(strip_added_newline("", "ab\n".into()), "ab\n");
    }
}
