//! `aether join`, and the commands of `aether mesh` for a private mesh.

use std::{path::PathBuf, time::Duration};

use aether_mesh::{PeerId, access::Role};
use aether_node_frame::{
    settings::Sources,
    terminal::{Common, Connected, Output, Remote, input, lifetime, output, unchanged},
};
use anyhow::ensure;
use serde::Serialize;

use crate::access::cli::{GrantArgs, INVITE_LIFETIME, Join, TERM};

/// Refuses the flags of a closed mesh's invite. Ignoring them would give more than was asked for.
pub(super) fn refuse_limits(
    granted: &GrantArgs,
    expires: Duration,
    seeds: &[String],
) -> anyhow::Result<()> {
    let are_usual = lifetime(INVITE_LIFETIME) == Ok(expires) && lifetime(TERM) == Ok(granted.term);
    ensure!(
        are_usual && granted.role == Role::Writer && seeds.is_empty(),
        "--role, --term, --expires and --seed need the admin key of a closed mesh, and there is \
         none here; a private mesh's machines are all equal, so share a space, app or ledger by \
         its ticket, or create a closed mesh with `aether mesh new NAME`"
    );
    Ok(())
}

pub(super) async fn invite(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let made = node.explain(node.client.join_line().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&made)?);
    }
    output::line(&format!("aether join {}", made.line))?;
    output::note(
        "\nPaste this on another machine of yours. It works once, within an hour, while this node \
         runs.\nThat machine can then use all that the mesh has. Give other people tickets \
         instead.",
    );
    Ok(())
}

#[derive(Serialize)]
struct JoinedMesh {
    mesh: String,
    inviter: PeerId,
    secret_file: PathBuf,
    needs_restart: bool,
}

pub(crate) async fn join(common: &Common, args: Join) -> anyhow::Result<()> {
    let settings = match common.system_config()? {
        Some(file) => Sources::load(common.sections, Some(&file), std::env::vars_os(), Vec::new()),
        None => common.settings(),
    }?;
    #[cfg(unix)]
    aether_node_frame::terminal::system_node::check_owner(&settings.node.data)?;
    let text = input::read_ticket(args.line)?;
    // The output of `aether mesh invite` may be piped here whole.
    let line = text.find("aether_").map_or(text.as_str(), |start| &text[start..]);
    let joined = Box::pin(settings.node.builder().join(line)).await?;
    let joined = JoinedMesh {
        mesh: joined.mesh,
        inviter: joined.inviter,
        secret_file: joined.secret_file,
        needs_restart: joined.needs_restart,
    };
    if common.output == Output::Json {
        return Ok(output::json(&joined)?);
    }
    let next = match joined.needs_restart {
        true => "restart the node, or start it with `aether run`",
        false => "a running node follows by itself; else start one with `aether run`",
    };
    Ok(output::fields([
        ("joined", format!("the private mesh {}", output::sanitize(&joined.mesh))),
        ("through", joined.inviter.to_string()),
        ("secret", joined.secret_file.display().to_string()),
        ("next", next.to_owned()),
    ])?)
}

pub(super) async fn close(common: &Common, remote: &Remote, force: bool) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let mesh = node.explain(node.client.private_mesh().await)?;
    let lacking: String = mesh.lacking_secret.iter().map(|peer| format!("\n  {peer}")).collect();
    ensure!(
        force || lacking.is_empty(),
        "closing the mesh would cut off these peers, which haven't proved its secret since this \
         node started:{lacking}\nUpgrade and start those that are yours, and have them join with \
         `aether mesh invite`. To cut off the rest, add --force"
    );
    node.explain(node.client.close_mesh().await)?;
    let was_closed = mesh.kept.is_empty() && !mesh.accepts_previous_secret;
    unchanged::note_if(was_closed, "the node already admitted only by its secret");
    let cut_off = if lacking.is_empty() { "" } else { "; it has cut off:" };
    output::note(&format!("this node admits only peers that know its secret{cut_off}{lacking}"));
    Ok(())
}

pub(super) async fn rekey(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    node.explain(node.client.rekey().await)?;
    output::note(
        "This machine has a new secret. For each other machine of yours, run `aether mesh invite`\n\
         here, and paste the line there. Until then, that machine admits the old secret.\n\
         Remove a lost machine from its spaces, stores and groups too.",
    );
    Ok(())
}
