//! `aether cdn rule`.

use aether_node_api::sites::rules::{SiteConditions, SitePattern, SiteRuleChange};
use aether_node_frame::terminal::{Common, Connected, Output, output};

use super::{print_receipt, support::note_missed};
use crate::sites::cli::{
    SiteArgs,
    cache::{ConditionArgs, RuleArgs},
};

pub(super) async fn run(common: &Common, place: &SiteArgs, args: RuleArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let rule = pattern(args);
    let change = node.explain(node.client.change_rule(host, &rule).await)?;
    match common.output {
        Output::Json => output::json(&change)?,
        Output::Table => print_receipt(common.output, &change.receipt)?,
    }
    note_missed(&change.missed);
    let mut notes = notes(&rule, &change);
    if change.replaced.is_none() && actions(&rule).is_empty() {
        let known = node.explain(node.client.site_details(host).await)?.patterns;
        let similar = known.iter().filter(|known| known.pattern == rule.pattern);
        notes.push(format!("no rule removed: there is none for {}", arguments(&rule)));
        notes.extend(
            similar.map(|known| format!("give its conditions to remove {}", arguments(known))),
        );
    }
    notes.iter().for_each(|note| output::note(&output::sanitize(note)));
    Ok(())
}

fn pattern(args: RuleArgs) -> SitePattern {
    let ConditionArgs {
        if_host,
        unless_host,
        if_cookie,
        unless_cookie,
        if_client,
        unless_client,
        if_method,
    } = args.conditions;
    SitePattern {
        pattern: args.pattern,
        control: args.control,
        ignore_query: args.ignore_query,
        set_headers: args.set_header,
        remove_headers: args.remove_header,
        redirect: args.redirect,
        temporary: args.temporary,
        origin: args.origin,
        conditions: SiteConditions {
            if_host,
            unless_host,
            if_cookie,
            unless_cookie,
            if_client,
            unless_client,
            if_method,
        },
        share_private: args.share_private,
        bypass: args.bypass,
        block: args.block,
        rate: args.rate,
        fallback: args.fallback,
    }
}

/// Says what a change has replaced and dropped, and which edges can't apply it.
fn notes(rule: &SitePattern, change: &SiteRuleChange) -> Vec<String> {
    let mut notes = Vec::new();
    let Some(replaced) = &change.replaced else { return notes };
    let kept = actions(rule);
    if kept.is_empty() {
        notes.push(format!("removed the rule {}", arguments(replaced)));
    } else if kept != actions(replaced) {
        notes.push(format!("replaced the rule {}", arguments(replaced)));
        let is_kept = |flag: &str| kept.iter().any(|(other, _)| *other == flag);
        let dropped = actions(replaced).into_iter().filter(|(flag, _)| !is_kept(flag));
        let dropped: Vec<String> = dropped.map(word).collect();
        if !dropped.is_empty() {
            notes.push(format!(
                "dropped {}: give all options of a rule in one command",
                dropped.join(" ")
            ));
        }
    }
    notes
}

/// A flag and its value. The directives have an empty flag, and a switch has no value.
type Argument<'a> = (&'static str, Option<&'a str>);

fn with_values<'a, const N: usize>(
    flags: [(&'static str, &'a [String]); N],
) -> impl Iterator<Item = Argument<'a>> {
    flags
        .into_iter()
        .flat_map(|(flag, values)| values.iter().map(move |value| (flag, Some(&value[..]))))
}

/// Returns the arguments that say what a rule does.
fn actions(rule: &SitePattern) -> Vec<Argument<'_>> {
    let flags = with_values([
        ("", rule.control.as_slice()),
        ("--ignore-query", &rule.ignore_query),
        ("--set-header", &rule.set_headers),
        ("--remove-header", &rule.remove_headers),
        ("--redirect", rule.redirect.as_slice()),
        ("--origin", rule.origin.as_slice()),
        ("--rate", rule.rate.as_slice()),
        ("--fallback", rule.fallback.as_slice()),
    ]);
    let switches = [
        ("--temporary", rule.temporary),
        ("--share-private", rule.share_private),
        ("--bypass", rule.bypass),
        ("--block", rule.block),
    ];
    flags
        .chain(switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| (flag, None)))
        .collect()
}

fn word((flag, value): Argument<'_>) -> String {
    match value {
        None => flag.to_owned(),
        Some(directives) if flag.is_empty() => directives.to_owned(),
        Some(value) => format!("{flag} '{value}'"),
    }
}

/// Formats a rule as the command-line arguments that would set it.
pub(super) fn arguments(rule: &SitePattern) -> String {
    let conditions = &rule.conditions;
    let conditions = with_values([
        ("--if-host", &conditions.if_host),
        ("--unless-host", &conditions.unless_host),
        ("--if-cookie", &conditions.if_cookie),
        ("--unless-cookie", &conditions.unless_cookie),
        ("--if-client", &conditions.if_client),
        ("--unless-client", &conditions.unless_client),
        ("--if-method", &conditions.if_method),
    ]);
    let words = actions(rule).into_iter().chain(conditions).map(word);
    [rule.pattern.clone()].into_iter().chain(words).collect::<Vec<_>>().join(" ")
}
