//! `aether debug bundle`: puts the [`parts`] into one archive, with a README that lists them.

mod parts;

use std::{
    fmt::Write as _,
    io::{self, Write as _},
    path::Path,
};

use aether_mesh::access::wall_now;
use aether_node_frame::terminal::{Common, Output, Remote, is_stdout, is_taken, output, save_as};
use aether_store::files::Readers;
use anyhow::{Context as _, bail, ensure};
use flate2::{Compression, write::GzEncoder};
use serde_json::json;

use self::parts::Collected;
use super::cli::BundleArgs;

const LEFT_OUT: &str = "\
Left out: private keys, tokens, invites, tickets, the secrets among the settings, and the users,
passwords and queries of URLs, all shown as (hidden); stored keys and values, documents, messages,
tasks, blobs and their ids, jobs and pipelines; the paths of audited requests.

Not left out: peer ids, addresses, host names, paths of files, and the names of meshes, spaces,
stores, queues, topics and the like. The log has the text of errors, which may quote data, and more
so at the levels debug and trace. Look through the files before you publish them.
";

pub(super) async fn write(
    common: &Common,
    remote: &Remote,
    args: BundleArgs,
) -> anyhow::Result<()> {
    let now = wall_now().as_secs();
    let time = jiff::Timestamp::from_second(now.try_into()?)?;
    let folder = time.strftime("aether-debug-%Y%m%d-%H%M%S").to_string();
    let file = args.file.unwrap_or_else(|| format!("{folder}.tar.gz").into());
    ensure!(!file.is_dir(), "{} is a folder: name the archive's file", file.display());
    ensure!(
        args.force || !is_taken(&file),
        "{} exists: choose another name, or pass --force to replace it",
        file.display()
    );
    let Collected { mut found, missing } = parts::collect(common, remote, args.timeout).await;
    if let (None, Some((_, why))) = (found.first(), missing.first()) {
        bail!("nothing to put into a bundle: {why}; on the node's machine, try without --api");
    }
    let version = env!("CARGO_PKG_VERSION");
    let mut readme = format!("A debug bundle, made by aether {version} at {time}.\n\nIt has:\n");
    for (name, about, _) in &found {
        writeln!(readme, "  {name:<26} {about}")?;
    }
    readme.push_str(if missing.is_empty() { "" } else { "\nCould not be had:\n" });
    for (name, why) in &missing {
        writeln!(readme, "  {name:<26} {why}")?;
    }
    found.insert(0, ("README", "", format!("{readme}\n{LEFT_OUT}")));
    let texts = found.iter().map(|(name, _, text)| (Path::new(&folder).join(name), text.as_str()));
    let bytes = archive(texts, now)?;
    let saved = save_as(&file, Readers::Owner).and_then(|mut new| {
        new.write_all(&bytes)?;
        new.commit(args.force)
    });
    saved.with_context(|| format!("can't write {}", file.display()))?;
    let may_print = !is_stdout(&file);
    if may_print && common.output == Output::Json {
        let missing = missing.iter().map(|(part, why)| json!({ "part": part, "why": why }));
        let missing: Vec<_> = missing.collect();
        return Ok(output::json(&json!({ "file": file.to_string_lossy(), "missing": missing }))?);
    }
    if let [(name, why), more @ ..] = &missing[..] {
        let more =
            if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        output::note(&format!("warning: left out {name}{more}: {why}"));
    }
    output::note("secrets are hidden, but names and addresses are not: see the README inside");
    if may_print {
        output::line(&file.to_string_lossy())?;
    }
    Ok(())
}

fn archive<'a>(
    texts: impl Iterator<Item = (impl AsRef<Path>, &'a str)>,
    time: u64,
) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (path, text) in texts {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(time);
        archive.append_data(&mut header, path, text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}
