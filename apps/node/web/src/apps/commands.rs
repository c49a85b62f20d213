//! `aether app`.

use std::time::Duration;

use aether_node_api::{
    apps::{App, AppRequest, AppSource},
    client::{Client, ClientError},
};
use aether_node_frame::terminal::{
    Common, Connected, Output, input::read_ticket, output, unchanged, until_stopped,
};
use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::time::sleep;

use super::{
    cli::{AppArgs, AppCommand, FolderArgs, GrantArgs, GuestArgs},
    folder::{Folder, Listing},
    grants::Target,
};

/// How often a folder is looked at. Polling also works on network drives and in containers.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn app(common: &Common, command: AppCommand) -> anyhow::Result<()> {
    use AppCommand::{
        Deny, Grant, Invite, Link, List, Open, Publish, Remove, Revoke, Run, Show, Unfollow,
        Uninvite,
    };
    let remote = match &command {
        Run { args, .. } | Publish { args, .. } => &args.remote,
        Open { remote, .. } | List(remote) => remote,
        Show(args) | Remove(args) | Link(args) | Unfollow(args) => &args.remote,
        Grant { args, .. } | Deny(args) | Revoke(args) => &args.of.remote,
        Invite { args, .. } | Uninvite(args) => &args.of.remote,
    };
    let node = Connected::new(common, remote)?;
    let is_endless = matches!(command, Run { proxy: None, .. });
    let done = until_stopped(is_endless, Box::pin(run(common.output, &node.client, command))).await;
    done.or_else(|error| match error.downcast_ref() {
        Some(ClientError::Unreachable { .. }) => node.explain(Err(error.downcast()?)),
        _ => Err(error),
    })
}

async fn run(format: Output, client: &Client, command: AppCommand) -> anyhow::Result<()> {
    let before = match &command {
        AppCommand::Unfollow(of)
        | AppCommand::Deny(GrantArgs { of, .. })
        | AppCommand::Grant { args: GrantArgs { of, .. }, .. } => {
            unchanged::look(client.app(&of.app)).await.into_iter().collect()
        }
        AppCommand::Open { .. } => unchanged::look(client.apps()).await.unwrap_or_default(),
        _ => Vec::new(),
    };
    let app = match command {
        AppCommand::Run { args, proxy: None } => return develop(format, client, &args).await,
        AppCommand::Run { args, proxy: Some(url) } => {
            serve(client, &Folder::open(&args.folder)?, &args, AppSource::Proxy(url)).await?
        }
        AppCommand::Publish { args, link } => return publish(format, client, &args, link).await,
        AppCommand::Link(args) => {
            return say(format, "link", &client.app_link(&args.app).await?.link);
        }
        AppCommand::Unfollow(args) => client.unfollow_app(&args.app).await?,
        AppCommand::Deny(GrantArgs { of, what }) => {
            for target in what {
                client.deny_app(&of.app, &target.to_string()).await?;
            }
            client.app(&of.app).await?
        }
        AppCommand::Open { ticket, name, accept, .. } => {
            let app = client.open_app(&read_ticket(ticket)?, name.as_deref()).await?;
            for request in app.requests.iter().filter(|request| accept && request.is_offered) {
                client.grant_app(&app.name, &target(request).to_string(), request.write).await?;
            }
            client.app(&app.name).await?
        }
        AppCommand::List(_) => return list(format, &client.apps().await?),
        AppCommand::Show(args) => client.app(&args.app).await?,
        AppCommand::Grant { args, read_only } => {
            grant(client, &args.of.app, &args.what, !read_only).await?
        }
        AppCommand::Revoke(GrantArgs { of, what }) => {
            // One that isn't granted must not leave the others in place.
            let mut all = Ok(());
            for target in what {
                all =
                    all.and(client.revoke_app_grant(&of.app, &target.to_string()).await.map(drop));
            }
            all?;
            client.app(&of.app).await?
        }
        AppCommand::Invite { args: GuestArgs { of, guest }, read_only, valid } => {
            let invite = client.invite_to_app(&of.app, &guest, !read_only, valid).await?;
            if invite.link.contains(".guest.localhost") {
                output::note(&format!(
                    "this link opens only on this machine; for others, start the node with \
                     --app {}=ADDRESS or with --app-edge",
                    of.app
                ));
            }
            return say(format, "link", &invite.link);
        }
        AppCommand::Uninvite(args) => client.revoke_app_invite(&args.of.app, &args.guest).await?,
        AppCommand::Remove(AppArgs { app, .. }) => {
            client.remove_app(&app).await?;
            return say(format, "removed", &app);
        }
    };
    unchanged::note_if(before.contains(&app), "the app was already set up so");
    show(format, &app)
}

async fn grant(client: &Client, app: &str, what: &[Target], write: bool) -> anyhow::Result<App> {
    for target in what {
        let granted = client.grant_app(app, &target.to_string(), write).await;
        granted.with_context(|| format!("stopped at {target}; all before it has taken effect"))?;
    }
    Ok(client.app(app).await?)
}

async fn serve(
    client: &Client,
    folder: &Folder,
    args: &FolderArgs,
    source: AppSource,
) -> anyhow::Result<App> {
    let name = args.name.clone().unwrap_or_else(|| folder.name());
    let project = folder.project().to_string_lossy();
    let is_other = |app: &App| app.name == name && app.project.as_deref() != Some(&project);
    ensure!(
        args.name.is_some() || !client.apps().await?.iter().any(is_other),
        "the node has an app {name:?} that is not from {project}: choose another name with --name, \
         or replace that app and take over its grants with --name {name}"
    );
    client.serve_app(&name, &source, Some(&project)).await?;
    grant(client, &name, &args.grant, true).await
}

/// Serves a folder again after each change. A build or the node may be away for a while.
async fn develop(format: Output, client: &Client, args: &FolderArgs) -> anyhow::Result<()> {
    let folder = Folder::open(&args.folder)?;
    let mut served = folder.list()?;
    let source = AppSource::Draft(folder.upload(client, &served).await?);
    let app = serve(client, &folder, args, source).await?;
    show(format, &app)?;
    output::note("stop       Ctrl-C; the node goes on serving the last version");
    if app.release.is_some() {
        output::note("visitors   keep the release until `aether app publish`");
    }
    let mut reported = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let updated = update(client, &folder, &app.name, &mut served).await;
        let trouble = updated.err().map(|error| format!("{error:#}; still watching"));
        if let Some(news) = trouble.as_ref().filter(|_| trouble != reported) {
            output::note(news);
        }
        reported = trouble;
    }
}

async fn update(
    client: &Client,
    folder: &Folder,
    app: &str,
    served: &mut Listing,
) -> anyhow::Result<()> {
    let files = folder.list()?;
    if files != *served {
        // This fails if the app was removed, which a saved file must not undo.
        let project = client.app(app).await?.project;
        let source = AppSource::Draft(folder.upload(client, &files).await?);
        client.serve_app(app, &source, project.as_deref()).await?;
        output::note("the folder has changed: reloading");
        *served = files;
    }
    Ok(())
}

async fn publish(
    format: Output,
    client: &Client,
    args: &FolderArgs,
    as_link: bool,
) -> anyhow::Result<()> {
    let folder = Folder::open(&args.folder)?;
    let source = AppSource::Files(folder.upload(client, &folder.list()?).await?);
    let app = serve(client, &folder, args, source).await?;
    let ticket = client.publish_app(&app.name).await?.ticket;
    // An older node has no links.
    let link = client.app_link(&app.name).await.map(|found| found.link);
    if format == Output::Json {
        let all = json!({ "name": app.name, "url": app.url, "ticket": ticket, "link": link.ok() });
        return Ok(output::json(&all)?);
    }
    let (kind, text) = if as_link { ("link", link?) } else { ("ticket", ticket) };
    output::note(&format!(
        "served at {}; others run `aether app open {}`",
        app.url,
        kind.to_uppercase()
    ));
    if !as_link {
        output::note(&format!("`aether app link {}` prints a short link with updates", app.name));
    }
    let shared = join(app.grants.iter().map(|grant| Target::of(grant).to_string()));
    output::note(&match app.grants.is_empty() {
        true => format!("the {kind} shares no data: add --grant space:NAME to share a space"),
        false => format!("whoever has the {kind} gets {shared}"),
    });
    Ok(output::line(&text)?)
}

fn target(request: &AppRequest) -> Target {
    Target { kind: request.kind, name: request.name.clone() }
}

fn access(target: &Target, write: bool) -> String {
    format!("{target}{}", if write { "" } else { " (read-only)" })
}

fn join(texts: impl Iterator<Item = String>) -> String {
    let joined = texts.reduce(|all, text| format!("{all}, {text}"));
    output::sanitize(joined.as_deref().unwrap_or("-"))
}

fn granted(app: &App) -> String {
    join(app.grants.iter().map(|grant| access(&Target::of(grant), grant.write)))
}

fn say(format: Output, field: &str, text: &str) -> anyhow::Result<()> {
    Ok(match format {
        Output::Json => output::json(&json!({ field: text })),
        Output::Table => output::line(text),
    }?)
}

fn show(format: Output, app: &App) -> anyhow::Result<()> {
    if format == Output::Json {
        return Ok(output::json(app)?);
    }
    let url = match &app.source {
        AppSource::Proxy(server) => format!("{}, from {server}", app.url),
        _ => app.url.clone(),
    };
    let asked = app.requests.iter().map(|request| access(&target(request), request.write));
    let release = app.release.as_ref().map(|files| {
        let updates = if app.is_following { ", and follows the publisher" } else { "" };
        ("release", format!("{files}{updates}"))
    });
    let lists = [("denied", &app.denied), ("visitors ask for", &app.visitor_requests)]
        .into_iter()
        .filter(|(_, list)| !list.is_empty());
    let lists = lists.map(|(label, list)| (label, join(list.iter().cloned())));
    let always = [
        ("app", url),
        ("publisher", app.publisher.to_string()),
        ("may use", granted(app)),
        ("asks for", join(asked)),
        ("guests", join(app.guests.iter().cloned())),
    ];
    Ok(output::fields(always.into_iter().chain(release).chain(lists))?)
}

fn list(format: Output, apps: &[App]) -> anyhow::Result<()> {
    if format == Output::Json {
        return Ok(output::json(&apps)?);
    }
    let mut table = output::table(&["NAME", "URL", "MAY USE"]);
    table.add_rows(apps.iter().map(|app| [app.name.clone(), app.url.clone(), granted(app)]));
    Ok(output::line(&table.trim_fmt())?)
}
