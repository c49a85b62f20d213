//! `aether space trash` and `aether space restore`.

use aether_mesh::PeerId;
use aether_node_api::spaces::{SpaceRestore, SpaceRestored, SpaceTrashItem};
use aether_node_frame::terminal::{
    Common, Connected, Output,
    exit::Usage,
    output::{self, sanitize},
};
use anyhow::ensure;
use indicatif::HumanBytes;

use super::{members::names, size};
use crate::spaces::cli::{Member, RestoreArgs, TrashArgs};

/// The number of names that a note lists.
const MAX_NAMED: usize = 5;

/// Returns the id of a device, which may have been removed.
async fn device(
    node: &Connected,
    space: &str,
    given: Option<&Member>,
) -> anyhow::Result<Option<PeerId>> {
    let Some(given) = given else { return Ok(None) };
    let people = node.explain(node.client.space_people(space).await)?.people;
    let name = match given {
        Member::Id(id) if people.iter().any(|one| one.person == Some(*id) && one.peer == *id) => {
            return Err(Usage(format!("{id} is a person: name one of their devices")).into());
        }
        Member::Id(id) => return Ok(Some(*id)),
        Member::Name(name) => name,
    };
    let mut found = Vec::new();
    for one in people {
        let Some((own, person)) = one.name.zip(one.person_name) else { continue };
        let whole = format!("{person} ({own})");
        if [&own, &whole].iter().any(|known| known.to_lowercase() == name.to_lowercase()) {
            let state = if one.role.is_some() { "" } else { ", removed" };
            found.push((one.peer, sanitize(&format!("{} is {whole}{state}", one.peer))));
        }
    }
    let why = match &found[..] {
        [(only, _)] => return Ok(Some(*only)),
        [] => format!("no device is named {name:?} in this space: see `aether space trash`"),
        several => {
            let all: Vec<_> = several.iter().map(|(_, line)| line.as_str()).collect();
            format!("several devices are named {name:?}, so give an id: {}", all.join("; "))
        }
    };
    Err(Usage(why).into())
}

fn what(item: &SpaceTrashItem) -> String {
    let size = HumanBytes(item.size);
    sanitize(&match (item.kind.as_str(), &item.collection) {
        ("revoked", _) => format!("{} writes", item.size),
        ("document", _) => format!("document {}", item.name),
        (_, Some(map)) => format!("key {} of {map} ({size})", item.name),
        (kind, None) => format!("{kind} {} ({size})", item.name),
    })
}

pub(super) async fn list(common: &Common, args: &TrashArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    if args.empty {
        if !args.yes {
            super::confirm(&args.space, "This deletes what the node has in the space's trash.")?;
        }
        node.explain(node.client.empty_space_trash(&args.space).await)?;
        output::note(
            "freed the deleted files and revoked writes on this node; the list stays, and other \
             nodes keep theirs, until `aether space compact`",
        );
        return Ok(());
    }
    let device = device(&node, &args.space, args.device.as_ref()).await?;
    let items =
        node.client.space_trash(&args.space, device.as_ref(), args.since.as_deref(), args.limit);
    let items = node.explain(items.await)?;
    if common.output == Output::Json {
        return Ok(output::json(&items)?);
    }
    if items.is_empty() {
        output::note("nothing found in the trash");
        return Ok(());
    }
    let names = names(&node, &args.space).await?;
    let mut table = output::table(&["ID", "WHAT", "WAS", "DEVICE", "TIME"]);
    for item in &items {
        let was = match item.kind.as_str() {
            "revoked" => "revoked",
            _ if item.is_replaced => "replaced",
            _ => "deleted",
        };
        let device = names.get(&item.device).cloned().unwrap_or_else(|| item.device.to_string());
        table.add_row([&item.id, &what(item), was, &device, &item.time]);
    }
    output::line(&table.trim_fmt())?;
    if items.len() == args.limit {
        output::note("there may be more: raise --limit");
    }
    Ok(())
}

fn some(names: &[String]) -> String {
    let more = if names.len() > MAX_NAMED { ", …" } else { "" };
    sanitize(&names[..names.len().min(MAX_NAMED)].join(", ")) + more
}

fn summary(restored: &SpaceRestored) -> String {
    let SpaceRestored { values, files, documents, revoked, .. } = restored;
    let counts = [
        (*values, "value"),
        (*files, "file"),
        (documents.len() as u64, "document"),
        (*revoked, "revoked write"),
    ];
    let parts = counts.into_iter().filter(|(count, _)| *count > 0);
    let parts =
        parts.map(|(count, what)| format!("{count} {what}{}", if count > 1 { "s" } else { "" }));
    match parts.collect::<Vec<_>>().join(", ") {
        all if all.is_empty() => "restored nothing".to_owned(),
        all => format!("restored {all}"),
    }
}

/// Says that a restoration may be incomplete. A space of people is private, and keeps its trash.
async fn note_checkpoints(node: &Connected, space: &str) {
    let Ok(Some(bytes)) = size::read(node, space).await else { return };
    if bytes.has_checkpoints && names(node, space).await.is_ok_and(|names| names.is_empty()) {
        output::note("values that a checkpoint has dropped can only be restored from a backup");
    }
}

pub(super) async fn restore(common: &Common, args: RestoreArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    let device = device(&node, &args.space, args.device.as_ref()).await?;
    let what = SpaceRestore { item: args.item, device, since: args.since };
    let restored = node.explain(node.client.restore_in_space(&args.space, &what).await)?;
    match common.output {
        Output::Json => output::json(&restored)?,
        Output::Table => output::line(&summary(&restored))?,
    }
    let SpaceRestored { mut documents, overwritten, recent, unavailable, .. } = restored;
    documents.retain(|name| name.ends_with(" (restored)"));
    if !documents.is_empty() {
        output::note(&format!("so that later edits stay, see the copies: {}", some(&documents)));
    }
    if !overwritten.is_empty() {
        let names = some(&overwritten);
        output::note(&format!("left as they are, since another device has written them: {names}"));
    }
    if !recent.is_empty() {
        output::note(&format!(
            "left as they are, since the device began these documents in that time: {}; to undo \
             edits, find their time with `aether doc history`, and give that to --since",
            some(&recent)
        ));
    }
    if let Some(device) = &device {
        note_checkpoints(&node, &args.space).await;
        let first = node.client.space_trash(&args.space, Some(device), None, MAX_NAMED).await;
        for item in first.unwrap_or_default().iter().filter(|item| item.kind == "revoked") {
            output::note(&format!(
                "its {} revoked writes stay in the trash; to let them count, restore the item {}",
                item.size,
                sanitize(&item.id)
            ));
        }
    }
    ensure!(
        unavailable.is_empty(),
        "no running node has the content of {} files: start your keeper, and repeat this: {}",
        unavailable.len(),
        some(&unavailable)
    );
    Ok(())
}
