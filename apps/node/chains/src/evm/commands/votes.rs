//! `aether evm vote`, and what `aether evm show` says about decisions.

use aether_evm::{Decision, RULES, Right};
use aether_node_api::evm::{ChainGovernance, ChainProposal, ChainVote, ChainVoteOutcome};
use aether_node_frame::terminal::{Common, Connected, Output, output};

use crate::evm::cli::Vote;

/// The most accounts of a list that a table shows.
const SHOWN_ACCOUNTS: usize = 10;

pub(super) async fn vote(common: &Common, vote: &Vote) -> anyhow::Result<()> {
    let node = Connected::new(common, &vote.args.target.remote)?;
    let chain = &vote.args.target.group;
    let decisions = vote.decisions();
    let mut request = ChainVote::new(decisions.iter().map(Decision::to_string).collect());
    request.withdraw = vote.withdraw;
    let call = vote.args.call(false);
    let voted = node.explain(node.client.vote_in_chain(chain, &request, call).await)?;
    if !vote.withdraw {
        warn(&decisions, &voted.governance);
    }
    if common.output == Output::Json {
        return Ok(output::json(&voted)?);
    }
    let creates_ether = decisions.iter().any(|one| matches!(one, Decision::Mint(..)));
    let text = match (voted.proposal, voted.outcome) {
        (Some(open), _) => format!(
            "counted: {}; other validators agree with `aether evm vote {} {}`",
            support(&open),
            output::sanitize(chain),
            flags(&open)
        ),
        (None, ChainVoteOutcome::Withdrawn) => "withdrawn".to_owned(),
        (None, ChainVoteOutcome::Needless) if creates_ether => {
            "already passed without this vote; to create as much again, vote once more".to_owned()
        }
        (None, ChainVoteOutcome::Needless) => "already in force".to_owned(),
        (None, _) => "passed".to_owned(),
    };
    Ok(output::line(&text)?)
}

fn how_to_upgrade(chain: &str) -> String {
    let chain = output::sanitize(chain);
    format!("once all nodes are upgraded, validators run `aether evm vote {chain} --rules {RULES}`")
}

/// Points out decisions that have no effect yet.
fn warn(decisions: &[Decision], now: &ChainGovernance) {
    for (right, name, is_restricted) in [
        (Right::Send, "senders", now.restricts_senders),
        (Right::Deploy, "deployers", now.restricts_deployers),
    ] {
        let edits_list = |one: &Decision| matches!(one, Decision::Allow(of, ..) if *of == right);
        let will_count = is_restricted || decisions.contains(&Decision::Restrict(right, true));
        if !will_count && decisions.iter().any(edits_list) {
            output::note(&format!("the list has no effect until a vote for `--{name} listed`"));
        }
    }
    if decisions.iter().any(|one| matches!(one, Decision::Rules(version) if *version > RULES)) {
        output::note(&format!(
            "this release has rules up to version {RULES}; later ones wait until a quorum has them"
        ));
    }
}

fn support(open: &ChainProposal) -> String {
    let advice = if open.stake < open.quorum { "" } else { " (to pass it, vote again here)" };
    format!("{} of the {} votes needed{advice}", open.stake, open.quorum)
}

fn flags(open: &ChainProposal) -> String {
    let flag = |decision: &String| format!("--{}", decision.replacen('=', " ", 1));
    output::sanitize(&open.decisions.iter().map(flag).collect::<Vec<_>>().join(" "))
}

fn who(is_restricted: bool, list: &[String]) -> String {
    match (is_restricted, list.len()) {
        (false, 0) => "anyone".to_owned(),
        (false, count) => format!("anyone; the list of {count} is not in force"),
        (true, 0) => "nobody".to_owned(),
        (true, ..=SHOWN_ACCOUNTS) => list.join("\n"),
        (true, count) => format!("{count} accounts, which `-o json` lists"),
    }
}

/// Returns the rows of `aether evm show`.
pub(super) fn rows(chain: &str, now: &ChainGovernance) -> Vec<[String; 2]> {
    let rules = match &now.upgrade {
        Some(next) => format!(
            "{}; version {} from block {}, once a quorum has it",
            now.rules, next.rules, next.block
        ),
        None if now.rules < RULES => format!("{}; {}", now.rules, how_to_upgrade(chain)),
        None => now.rules.to_string(),
    };
    let mut rows = vec![
        ("rules", rules),
        ("transaction gas", now.transaction_gas.to_string()),
        ("contract size", format!("{} bytes", now.contract_size)),
        ("fees go to", now.fee_recipient.clone().unwrap_or("nobody: they are burned".to_owned())),
        ("may send", who(now.restricts_senders, &now.senders)),
        ("may deploy", who(now.restricts_deployers, &now.deployers)),
    ];
    for open in &now.votes {
        let voters = open.voters.join("\n");
        rows.push(("open vote", format!("{}\nhas {}, from\n{voters}", flags(open), support(open))));
    }
    rows.into_iter().map(|(name, value)| [name.to_owned(), value]).collect()
}
