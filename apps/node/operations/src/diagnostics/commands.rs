//! `aether debug`.

use aether_node_api::diagnostics::{AuditKind, AuditLog, LogLevel};
use aether_node_frame::terminal::{
    Common, Connected, NoNode, Output, Remote, exit::Usage, output, unchanged,
};
use anyhow::Context as _;

use super::{
    audit, bundle,
    cli::{DebugArgs, DebugCommand},
    level,
};

pub(crate) async fn debug(common: &Common, args: DebugArgs) -> anyhow::Result<()> {
    let DebugArgs { remote, command } = args;
    match command {
        DebugCommand::Bundle(args) => bundle::write(common, &remote, args).await,
        DebugCommand::Log { filter, time, reset } => {
            let filter = filter.as_deref().map(level::parse).transpose().map_err(Usage)?;
            let node = Connected::new(common, &remote)?;
            let is_change = reset || filter.is_some();
            let before = unchanged::look(node.client.log_level()).await.filter(|_| is_change);
            let level = match filter {
                Some(filter) => node.client.set_log_level(&filter, time).await,
                None if reset => node.client.reset_log_level().await,
                None => node.client.log_level().await,
            };
            let level = node.explain(level)?;
            unchanged::note_if(before.as_ref() == Some(&level), "this filter was already in force");
            print_level(common, &level)
        }
        DebugCommand::Audit { kind, limit } => {
            print_audit(common, &read_audit(common, &remote, kind, limit.into()).await?)
        }
    }
}

fn print_level(common: &Common, level: &LogLevel) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(level)?);
    }
    output::line(&output::sanitize(&level.filter))?;
    if level.filter != level.configured {
        let when = match level.remaining_seconds {
            Some(seconds) => format!("in {}", output::duration(seconds.ceil())),
            None => "at `aether debug log --reset`, SIGHUP or a restart".to_owned(),
        };
        output::note(&format!("back to {} {when}", output::sanitize(&level.configured)));
    }
    Ok(())
}

async fn read_audit(
    common: &Common,
    remote: &Remote,
    kind: Option<AuditKind>,
    limit: usize,
) -> anyhow::Result<AuditLog> {
    let asked = async {
        let node = Connected::new(common, remote)?;
        node.explain(node.client.audit_log(kind, limit).await)
    };
    match asked.await {
        Err(error) if remote.api.is_none() && error.is::<NoNode>() => {
            let data = common.node_folder()?;
            if !data.is_dir() {
                return Err(error);
            }
            let entries = audit::files::read(&data, kind, limit)
                .with_context(|| format!("can't read the audit log in {}", data.display()))?;
            Ok(AuditLog { entries, lost: 0 })
        }
        asked => asked,
    }
}

fn print_audit(common: &Common, log: &AuditLog) -> anyhow::Result<()> {
    if log.lost > 0 {
        let lost = log.lost;
        output::note(&format!("warning: entries lost since the node started: {lost}; see its log"));
    }
    if common.output == Output::Json {
        return Ok(output::json(log)?);
    }
    if log.entries.is_empty() {
        output::note("no entries; the setting audit.level says which requests are recorded");
        return Ok(());
    }
    let mut table = output::table(&["TIME", "WHO", "ROLE", "FROM", "STATUS", "REQUEST"]);
    for entry in &log.entries {
        if let Some(lost) = entry.lost_before {
            table.add_row(["-".to_owned(), format!("({lost} lost)")]);
        }
        let second = entry.time.split('.').next().unwrap_or_default();
        let cells = [
            Some(format!("{second}Z")),
            Some(entry.who.clone()),
            entry.role.clone(),
            entry.client.clone(),
            entry.status.map(|status| status.to_string()),
            Some(format!("{} {}", entry.method, entry.path)),
        ];
        table.add_row(cells.map(|cell| output::sanitize(cell.as_deref().unwrap_or("-"))));
    }
    Ok(output::line(&table.trim_fmt())?)
}
