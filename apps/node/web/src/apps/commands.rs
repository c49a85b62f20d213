//! `aether app`.

use std::time::Duration;

use aether_node_api::{
    apps::{App, AppDoor, AppRequest, AppSource, AppVisitor},
    client::{Client, ClientError},
};
use aether_node_frame::terminal::{
    Common, Connected, Output, input::read_ticket, output, unchanged, until_stopped,
};
use anyhow::{Context as _, ensure};
use indicatif::HumanBytes;
use serde_json::json;
use tokio::time::sleep;

use super::{
    cli::{AppArgs, AppCommand, DoorArgs, FolderArgs, GrantArgs, GuestArgs},
    folder::{Folder, Listing},
    grants::Target,
    template,
    ticket::Ticket,
};

/// How often a folder is looked at. Polling also works on network drives and in containers.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn app(common: &Common, command: AppCommand) -> anyhow::Result<()> {
    use AppCommand::{
        Deny, Door, Grant, Invite, Link, List, New, Open, Protect, Publish, Remove, Revoke, Run,
        Show, Unfollow, Uninvite, Visitors,
    };
    let remote = match &command {
        New { folder, react } => return template::create(common.output, folder, *react),
        Run { args, .. } | Publish { args, .. } => &args.remote,
        Open { remote, .. } | List(remote) => remote,
        Show(args) | Remove(args) | Link(args) | Unfollow(args) | Visitors(args) => &args.remote,
        Grant { args, .. } | Deny(args) | Revoke(args) => &args.of.remote,
        Invite { args, .. } | Uninvite { args, .. } => &args.of.remote,
        Door(DoorArgs { of, .. }) | Protect { of, .. } => &of.remote,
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
        | AppCommand::Door(DoorArgs { of, .. })
        | AppCommand::Protect { of, .. }
        | AppCommand::Grant { args: GrantArgs { of, .. }, .. } => {
            unchanged::look(client.app(&of.app)).await.into_iter().collect()
        }
        AppCommand::Open { .. } => unchanged::look(client.apps()).await.unwrap_or_default(),
        _ => Vec::new(),
    };
    let app = match command {
        AppCommand::New { .. } => unreachable!("it needs no node"),
        AppCommand::Run { args, proxy: None } => return develop(format, client, &args).await,
        AppCommand::Run { args, proxy: Some(url) } => {
            serve(client, &Folder::open(&args.folder)?, &args, AppSource::Proxy(url)).await?
        }
        AppCommand::Publish { args, link, drop_previous } => {
            return publish(format, client, &args, link, drop_previous).await;
        }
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
        AppCommand::Revoke(args) => revoke(client, &args).await?,
        AppCommand::Invite { args, read_only, valid, uses } => {
            return say(format, "link", &invite(client, &args, !read_only, valid, uses).await?);
        }
        AppCommand::Uninvite { args: GuestArgs { of, guest }, erase } => match erase {
            true => client.erase_app_guest(&of.app, &guest).await?,
            false => client.revoke_app_invite(&of.app, &guest).await?,
        },
        AppCommand::Door(args) => set_door(client, &args).await?,
        AppCommand::Visitors(of) => {
            return list_visitors(format, &client.app_visitors(&of.app).await?);
        }
        AppCommand::Protect { of, maps, off } => {
            for map in maps {
                client.protect_app_map(&of.app, &map, !off).await?;
            }
            client.app(&of.app).await?
        }
        AppCommand::Remove(AppArgs { app, .. }) => {
            client.remove_app(&app).await?;
            return say(format, "removed", &app);
        }
    };
    unchanged::note_if(before.contains(&app), "the app was already set up so");
    show(format, &app)
}

async fn revoke(client: &Client, GrantArgs { of, what }: &GrantArgs) -> anyhow::Result<App> {
    // One that isn't granted must not leave the others in place.
    let mut all = Ok(());
    for target in what {
        all = all.and(client.revoke_app_grant(&of.app, &target.to_string()).await.map(drop));
    }
    all?;
    Ok(client.app(&of.app).await?)
}

async fn invite(
    client: &Client,
    GuestArgs { of, guest }: &GuestArgs,
    write: bool,
    valid: Option<Duration>,
    uses: Option<u32>,
) -> anyhow::Result<String> {
    let invite = match uses {
        Some(uses) => client.invite_group_to_app(&of.app, guest, uses, write, valid).await?,
        None => client.invite_to_app(&of.app, guest, write, valid).await?,
    };
    note_if_local(&of.app, &invite.link);
    Ok(invite.link)
}

fn note_if_local(app: &str, link: &str) {
    if link.contains(".guest.localhost") {
        output::note(&format!(
            "this link opens only on this machine; for others, start the node with \
             --app {app}=ADDRESS or with --app-edge"
        ));
    }
}

async fn set_door(client: &Client, args: &DoorArgs) -> anyhow::Result<App> {
    if args.shut {
        return Ok(client.shut_app_door(&args.of.app).await?);
    }
    let usual = AppDoor::default();
    let door = AppDoor {
        public: args.what.iter().map(ToString::to_string).collect(),
        sign_up: args.sign_up,
        quota: args.quota.unwrap_or(usual.quota),
        rate: args.rate.unwrap_or(usual.rate),
        max_visitors: args.max_visitors.unwrap_or(usual.max_visitors),
    };
    let app = client.open_app_door(&args.of.app, &door).await?;
    match &app.visitors_url {
        Some(url) => note_if_local(&app.name, url),
        None => output::note(&format!(
            "visitors can't reach the app yet: start the node with --app {}=ADDRESS or with \
             --app-edge",
            app.name
        )),
    }
    Ok(app)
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
    drops_previous: bool,
) -> anyhow::Result<()> {
    let folder = Folder::open(&args.folder)?;
    let source = AppSource::Files(folder.upload(client, &folder.list()?).await?);
    let app = serve(client, &folder, args, source).await?;
    let ticket = match drops_previous {
        true => client.publish_app_dropping_previous(&app.name).await?.ticket,
        false => client.publish_app(&app.name).await?.ticket,
    };
    note_spaces_without_invite(&ticket);
    let link = client.app_link(&app.name).await?.link;
    if format == Output::Json {
        let all = json!({ "name": app.name, "url": app.url, "ticket": ticket, "link": link });
        return Ok(output::json(&all)?);
    }
    let (kind, text) = if as_link { ("link", link) } else { ("ticket", ticket) };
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

/// Names the spaces of a release to which its holders get no role.
fn note_spaces_without_invite(release: &str) {
    for (target, offer) in Ticket::open(release).unwrap_or_default().offers {
        if aether_crdt::Ticket::decode(&offer.ticket).is_ok_and(|ticket| ticket.needs_grant()) {
            output::note(&format!(
                "the release gives no role in {target}: let each new member in with `aether space \
                 invite`"
            ));
        }
    }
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
    let lists = [
        ("denied", &app.denied),
        ("visitors ask for", &app.visitor_requests),
        ("group links", &app.group_links),
        ("protected maps", &app.author_only),
    ]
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
    Ok(output::fields(always.into_iter().chain(release).chain(door(app)).chain(lists))?)
}

fn door(app: &App) -> Vec<(&'static str, String)> {
    let Some(door) = &app.door else { return Vec::new() };
    let at = app.visitors_url.as_ref().map(|url| format!(", at {url}")).unwrap_or_default();
    let sign_up = match door.sign_up {
        true => format!("open for {} visitors", door.max_visitors),
        false => "shut".to_owned(),
    };
    let limits =
        format!("each may have {} and {} writes a minute", HumanBytes(door.quota), door.rate);
    vec![
        ("public", format!("{}{at}", join(door.public.iter().cloned()))),
        ("sign-up", format!("{sign_up}; {limits}")),
    ]
}

fn list_visitors(format: Output, visitors: &[AppVisitor]) -> anyhow::Result<()> {
    if format == Output::Json {
        return Ok(output::json(&visitors)?);
    }
    let mut table = output::table(&["NAME", "USES", "ID"]);
    table.add_rows(visitors.iter().map(|one| {
        let used = HumanBytes(one.used_bytes).to_string();
        [output::sanitize(&one.name), used, output::sanitize(&one.id)]
    }));
    Ok(output::line(&table.trim_fmt())?)
}

fn list(format: Output, apps: &[App]) -> anyhow::Result<()> {
    if format == Output::Json {
        return Ok(output::json(&apps)?);
    }
    let mut table = output::table(&["NAME", "URL", "MAY USE"]);
    table.add_rows(apps.iter().map(|app| [app.name.clone(), app.url.clone(), granted(app)]));
    Ok(output::line(&table.trim_fmt())?)
}
