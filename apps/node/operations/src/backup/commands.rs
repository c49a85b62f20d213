//! `aether backup`.

use std::{
    fs::File,
    io::{self, BufWriter, IsTerminal as _, Read, Write},
    path::Path,
    thread,
};

use aether_backup::{STORE, Summary, UNFINISHED, restore, save, verify};
use aether_consensus::Restored;
use aether_crdt::Invite;
#[cfg(unix)]
use aether_node_frame::terminal::system_node;
use aether_node_frame::{
    encryption::Encrypt,
    feature::StoredAccess,
    terminal::{Common, Connected, Output, Remote, is_stdout, output, save_as},
};
use aether_store::{Options, Store, files::Readers};
use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use indicatif::HumanBytes;
use tokio::runtime::Runtime;

use super::{
    access,
    cli::{Backup, BackupCommand},
};

pub fn backup(runtime: Runtime, common: &Common, args: Backup) -> anyhow::Result<()> {
    match args.command {
        BackupCommand::Create { file, stopped: true, encrypt, .. } => {
            let data = common.node_folder()?;
            create(common, &file, &encrypt, |out| read_stopped(&data, out))
        }
        BackupCommand::Create { file, remote, encrypt, .. } => {
            create(common, &file, &encrypt, |out| download(&runtime, common, &remote, out))
        }
        BackupCommand::Verify { file, decrypt } => {
            let summary = verify(decrypt.wrap(open(&file)?)?)
                .with_context(|| format!("invalid backup {}", file.display()))?;
            if let Some(damage) = damage(&summary) {
                bail!(damage);
            }
            print(common, "intact", &summary)?;
            if common.output == Output::Table {
                for (group, height) in &summary.groups {
                    output::line(&format!("group {group}: block {height}"))?;
                }
            }
            Ok(())
        }
        BackupCommand::Restore { file, whole_mesh, decrypt } => {
            let data = common.node_folder()?;
            let how = if whole_mesh { Restored::WholeMesh } else { Restored::Member };
            let finish = |new: &Path| Invite::revoke_restored(new).and_then(|()| adopt(new, &data));
            let summary =
                restore(decrypt.wrap(open(&file)?)?, &data, how, finish).with_context(|| {
                    format!("can't restore {} into {}", file.display(), data.display())
                })?;
            print_restored(common, &summary, &data)?;
            output::note(&format!(
                "start the node on {}, and never the old one again; `aether doctor` then says \
                 which stores, maps and brokers need `recover`",
                data.display()
            ));
            if !summary.groups.is_empty() {
                output::note(groups_note(whole_mesh));
            }
            Ok(())
        }
    }
}

fn print_restored(common: &Common, summary: &Summary, data: &Path) -> anyhow::Result<()> {
    let access = access::in_folder(data).unwrap_or_else(|error| {
        output::note(&format!("can't list who has access again: {error:#}"));
        Vec::new()
    });
    if common.output == Output::Json {
        note_damage(summary);
        let mut restored = serde_json::to_value(summary)?;
        restored["access"] = serde_json::to_value(access)?;
        return Ok(output::json(&restored)?);
    }
    print(common, "restored", summary)?;
    if !access.is_empty() {
        output::note("these are valid again, even if they were revoked after the backup:");
    }
    for StoredAccess { kind, what, revoke } in access {
        output::note(&output::sanitize(&format!("  {kind} {what}; to end it: {revoke}")));
    }
    Ok(())
}

const fn groups_note(whole_mesh: bool) -> &'static str {
    if whole_mesh {
        "groups, ledgers and chains go on from the newest backup once all their validators run, \
         in any order; if one never will, run `aether group recover NAME`"
    } else {
        "in groups, ledgers and chains this node votes again once the other validators have gone \
         on without it; if they are too few for that, run `aether group recover NAME`, or if this \
         is the only member, `aether group admit NAME`"
    }
}

fn open(path: &Path) -> anyhow::Result<Box<dyn Read + Send>> {
    if path == Path::new("-") {
        ensure!(
            !io::stdin().is_terminal(),
            "stdin is a terminal: redirect it, or give a file name"
        );
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).with_context(|| format!("can't read {}", path.display()))?))
}

/// Has `source` write a checked backup to stdout, a pipe, or a file that then replaces `path`.
fn create(
    common: &Common,
    path: &Path,
    encrypt: &Encrypt,
    source: impl FnOnce(&mut dyn Write) -> anyhow::Result<Summary>,
) -> anyhow::Result<()> {
    if path == Path::new("-") || is_stdout(path) {
        ensure!(
            !io::stdout().is_terminal(),
            "refusing to write a binary backup to a terminal: redirect stdout, or give a file name"
        );
        let mut out = encrypt.wrap(BufWriter::new(io::stdout().lock()))?;
        let saved =
            source(out.writer()).and_then(|summary| Ok(out.finish()?.flush().map(|()| summary)?));
        let summary = saved.map_err(|error| match is_broken_pipe(&error) {
            // As text, because a broken pipe would otherwise count as success.
            true => anyhow::anyhow!("the backup is incomplete: {error:#}"),
            false => error,
        })?;
        note_damage(&summary);
        output::note(&format!("saved: {}", describe(&summary)));
        return Ok(());
    }
    let failed = || format!("can't write {}", path.display());
    let mut new = encrypt.wrap(save_as(path, Readers::Owner).with_context(failed)?)?;
    let summary = source(new.writer())?;
    new.finish().and_then(|new| new.commit(true)).with_context(failed)?;
    print(common, "saved", &summary)
}

fn download(
    runtime: &Runtime,
    common: &Common,
    remote: &Remote,
    out: &mut dyn Write,
) -> anyhow::Result<Summary> {
    let node = Connected::new(common, remote)?;
    let request = async { node.client.send(node.client.get("/v1/backup")).await };
    let response = node.explain(runtime.block_on(request))?;
    copy_checked(Download { runtime, response, piece: Bytes::new() }, out)
}

fn read_stopped(data: &Path, out: &mut dyn Write) -> anyhow::Result<Summary> {
    ensure!(
        data.join(STORE).join("FORMAT").exists() && !data.join(UNFINISHED).exists(),
        "{} is not the data folder of a node: choose another with --data",
        data.display()
    );
    #[cfg(unix)]
    system_node::check_user(data)?;
    #[cfg(unix)]
    aether_node_frame::system::raise_file_limit();
    let store = Store::open(data.join(STORE), Options::default())?;
    let (reader, writer) = io::pipe()?;
    thread::scope(|scope| {
        let saving = scope.spawn(|| save(data, &store, BufWriter::new(writer)));
        let checked = copy_checked(reader, out);
        match saving.join().expect("saving doesn't panic") {
            // A broken pipe only means that the copy has failed first.
            Err(error) if !is_broken_pipe(&error) => Err(error),
            _ => checked,
        }
    })
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
}

/// Copies a backup, and checks it on the way.
fn copy_checked(from: impl Read, to: &mut dyn Write) -> anyhow::Result<Summary> {
    let mut tee = Tee { from, to, unwritten: None };
    let checked = verify(&mut tee);
    match tee.unwritten {
        Some(error) => Err(error).context("can't write the backup"),
        None => checked.context("the backup failed"),
    }
}

struct Tee<'a, R> {
    from: R,
    to: &'a mut dyn Write,
    /// Why a write failed. The reader would take that for a damaged backup.
    unwritten: Option<io::Error>,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.from.read(buffer)?;
        if let Err(error) = self.to.write_all(&buffer[..len]) {
            return Err(self.unwritten.insert(error).kind().into());
        }
        Ok(len)
    }
}

/// The body of a response, for code that blocks.
struct Download<'a> {
    runtime: &'a Runtime,
    response: reqwest::Response,
    piece: Bytes,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let next = self.runtime.block_on(self.response.chunk()).map_err(|error| {
                io::Error::other(format!("the download broke off, see the node's log: {error}"))
            })?;
            let Some(piece) = next else { return Ok(0) };
            self.piece = piece;
        }
        let len = buffer.len().min(self.piece.len());
        buffer[..len].copy_from_slice(&self.piece.split_to(len));
        Ok(len)
    }
}

fn describe(Summary { manifest, rows, files, bytes, .. }: &Summary) -> String {
    output::sanitize(&format!(
        "node {} at {}, {rows} rows and {files} files, {}",
        manifest.peer,
        manifest.time,
        HumanBytes(*bytes)
    ))
}

fn damage(summary: &Summary) -> Option<String> {
    let count = summary.damaged_attachments;
    (count > 0).then(|| {
        format!(
            "{count} of the attachments were already damaged on the node's disk; all else can be \
             restored; run `aether space export` for each space, which finds them and has the node \
             fetch them again, and then make a new backup"
        )
    })
}

fn note_damage(summary: &Summary) {
    if let Some(damage) = damage(summary) {
        output::note(&damage);
    }
}

fn print(common: &Common, verb: &str, summary: &Summary) -> anyhow::Result<()> {
    note_damage(summary);
    match common.output {
        Output::Json => Ok(output::json(summary)?),
        Output::Table => Ok(output::line(&format!("{verb}: {}", describe(summary)))?),
    }
}

/// Gives restored files to the data folder's owner. The restore may run as root, and the node as
/// that owner. Others can't give files away, and needn't.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has owners to change"))]
fn adopt(new: &Path, data: &Path) -> io::Result<()> {
    #[cfg(unix)]
    match aether_node_frame::system::give(new, &std::fs::metadata(data)?) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        given => given?,
    }
    Ok(())
}
