//! `aether app new`: the templates of `apps/web/create`, with the npm package's sources.

use std::{fs, path::Path};

use aether_node_frame::terminal::{Output, output};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

include!(concat!(env!("OUT_DIR"), "/templates.rs"));

const DEV: &str = include_str!("../../../../web/create/dev.js");
const MANIFEST: &str = include_str!("../../../../web/package.json");
/// Where a React app has the package, which isn't in npm's registry.
const VENDOR: &str = "vendor/aether-mesh";
/// What precedes the name of a template's space.
const SPACE: &str = "SPACE = \"";

pub(super) fn create(format: Output, folder: &Path, is_react: bool) -> anyhow::Result<()> {
    let shown = folder.to_string_lossy();
    let files = files(&space_name(folder)?, is_react)?;
    let mut present = fs::read_dir(folder).into_iter().flatten().flatten();
    ensure!(
        present.all(|entry| entry.file_name() == ".git"),
        "{shown} has files already: name a new folder"
    );
    for (name, text) in files {
        let path = folder.join(name);
        let written = fs::create_dir_all(path.parent().unwrap_or(folder));
        let written = written.and_then(|()| fs::write(&path, text));
        written.with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(match format {
        Output::Json => output::json(&json!({ "folder": shown })),
        Output::Table => {
            let steps = format!("  cd {}\n  npm run dev", output::quote(&shown));
            output::line(&format!("created {shown}; to start it, run:\n\n{steps}"))
        }
    }?)
}

/// Apps on one node that name the same space share it, so each is named after its folder.
fn space_name(folder: &Path) -> anyhow::Result<String> {
    let path = std::path::absolute(folder).context("invalid folder: give the app's name")?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    Ok(if name.is_empty() { "app".to_owned() } else { name })
}

fn files(space: &str, is_react: bool) -> anyhow::Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for (name, text) in if is_react { REACT } else { PLAIN }.iter().chain(&[("dev.js", DEV)]) {
        // npm leaves a file named `.gitignore` out of a package.
        let name = if *name == "gitignore" { ".gitignore" } else { name };
        let parts =
            text.split_once(SPACE).and_then(|(start, rest)| Some((start, rest.split_once('"')?.1)));
        let named = parts.map(|(start, end)| format!("{start}{SPACE}{space}\"{end}"));
        files.push((name.to_owned(), named.unwrap_or_else(|| (*text).to_owned())));
    }
    if is_react {
        let source =
            |(name, text): &(&str, &str)| (format!("{VENDOR}/src/{name}"), (*text).to_owned());
        files.extend(PACKAGE.iter().map(source));
        files.push((format!("{VENDOR}/package.json"), manifest()?));
    }
    Ok(files)
}

/// Returns the package's manifest, for its sources in place of its build.
fn manifest() -> anyhow::Result<String> {
    let mut manifest: serde_json::Map<String, Value> = serde_json::from_str(MANIFEST)?;
    manifest.retain(|field, _| !["devDependencies", "files", "scripts"].contains(&field.as_str()));
    let exports = manifest.get_mut("exports").and_then(Value::as_object_mut);
    for path in exports.into_iter().flat_map(|exports| exports.values_mut()) {
        *path = path
            .as_str()
            .unwrap_or_default()
            .replace("./dist/", "./src/")
            .replace(".js", ".ts")
            .into();
    }
    Ok(serde_json::to_string_pretty(&manifest)? + "\n")
}
