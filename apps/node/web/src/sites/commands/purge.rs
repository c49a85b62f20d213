//! `aether cdn purge`.

use aether_cdn::{Edge, Scope};
use aether_node_api::sites::{
    SitePurge,
    purges::{SitePurged, SitePurges},
};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use anyhow::ensure;

use super::{
    print_receipt,
    support::{note_missed, read_list},
};
use crate::sites::cli::{
    SiteArgs,
    cache::{PurgeArgs, PurgeScopes, Strictness},
};

/// Maximum size of the URLs in one request, in bytes. Encoding may triple it.
const MAX_BYTES: usize = 120 << 10;
/// The number of purges without a match that are named.
const MAX_NOTES: usize = 10;

pub(super) async fn run(common: &Common, place: &SiteArgs, args: PurgeArgs) -> anyhow::Result<()> {
    let requests = requests(args.scopes, args.soft)?;
    let node = Connected::new(common, &place.remote)?;
    let mut total: Option<SitePurged> = None;
    for mut request in requests {
        request.only_host.clone_from(&args.only_host);
        let purged = node.explain(node.client.purge_many(place.host.as_deref(), &request).await);
        let purged = purged.map_err(|error| match total {
            Some(_) => error.context("only the first part of the list was purged"),
            None => error,
        })?;
        total = Some(match total {
            Some(total) => add(total, purged),
            None => purged,
        });
    }
    let Some(purged) = total else {
        output::note("nothing to purge: the list is empty");
        ensure!(
            !matches!(args.strict, Some(Strictness::All | Strictness::Matches)),
            "nothing was purged"
        );
        return Ok(());
    };
    match common.output {
        Output::Json => output::json(&purged)?,
        Output::Table => print_receipt(common.output, &purged.receipt)?,
    }
    note_missed(&purged.missed);
    purged.unmatched.iter().take(MAX_NOTES).for_each(|purge| output::note(&unmatched(purge)));
    if let more @ 1.. = purged.unmatched.len().saturating_sub(MAX_NOTES) {
        output::note(&format!("nor for {more} more: -o json lists all"));
    }
    let Some(strictness) = args.strict else { return Ok(()) };
    let missed = purged.receipt.edges - purged.receipt.done;
    ensure!(
        missed == 0 || strictness == Strictness::Matches,
        "the purge missed {missed} of {} edges",
        purged.receipt.edges
    );
    ensure!(
        purged.unmatched.is_empty() || strictness == Strictness::Edges,
        "{} of the purges matched no cached response",
        purged.unmatched.len()
    );
    Ok(())
}

/// Puts the purges into as few requests as their limits allow.
fn requests(mut scopes: PurgeScopes, is_soft: bool) -> anyhow::Result<Vec<SitePurges>> {
    if let Some(file) = &scopes.from {
        scopes.path.extend(read_list(file)?);
    }
    let urls = scopes.path.into_iter().map(Scope::Address);
    let prefixes = scopes.prefix.into_iter().map(Scope::Prefix);
    let tags = scopes.tag.into_iter().map(Scope::Tag);
    let mut requests = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    for scope in urls.chain(prefixes).chain(tags).chain(scopes.all.then_some(Scope::All)) {
        if requests.is_empty() || count == Edge::MAX_PURGES || bytes > MAX_BYTES {
            requests.push(SitePurges::default());
            count = 0;
            bytes = 0;
        }
        count += 1;
        bytes += format!("{scope:?}").len();
        let request = requests.last_mut().expect("a request was just added");
        request.soft = is_soft;
        match scope {
            Scope::Address(url) => request.urls.push(url),
            Scope::Prefix(prefix) => request.prefixes.push(prefix),
            Scope::Tag(tag) => request.tags.push(tag),
            Scope::All => request.all = true,
        }
    }
    Ok(requests)
}

fn add(mut total: SitePurged, more: SitePurged) -> SitePurged {
    total.missed.extend(more.missed);
    total.missed.sort();
    total.missed.dedup();
    total.unmatched.extend(more.unmatched);
    let receipt = &mut total.receipt;
    receipt.edges = receipt.edges.max(more.receipt.edges);
    receipt.done = receipt.edges.saturating_sub(total.missed.len());
    receipt.responses += more.receipt.responses;
    receipt.took += more.receipt.took;
    total
}

/// Says that a purge has matched nothing, and what may have been meant.
fn unmatched(purge: &SitePurge) -> String {
    let star = |text: &str| {
        let (start, _) = text.split_once('*')?;
        let start = output::quote(if start.is_empty() { "/" } else { start });
        Some(format!("; * is no wildcard here: to purge all that begins so, use --prefix {start}"))
    };
    let text = match (&purge.path, &purge.prefix, &purge.tag) {
        (Some(path), ..) => {
            let others = format!("; to purge {path} with query strings too, use --prefix");
            let hint = star(path).or((!path.contains('?')).then_some(others));
            format!("for {path}{}", hint.unwrap_or_default())
        }
        (_, Some(prefix), _) => {
            format!("with the prefix {prefix}{}", star(prefix).unwrap_or_default())
        }
        (.., Some(tag)) => format!(
            "with the tag {tag}; the origin sets tags in Surrogate-Key, Cache-Tag or Cache-Groups"
        ),
        _ => "for the site".to_owned(),
    };
    output::sanitize(&format!("no cached responses found {text}"))
}
