//! `aether evm`.

pub mod dev;
mod genesis;
mod proofs;
mod votes;

use std::time::Duration;

use aether_evm::{U256, text::format_amount};
use aether_node_api::evm::{Chain, ChainImport, NewChain};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output, until_stopped};
use serde_json::json;

use super::{
    cli::{EvmCommand, Init},
    config::sum_balances,
    routes::random_chain_id,
};
use crate::groups::{
    cli::{Group, GroupArgs, Recovery},
    commands::{self as groups, print_ticket},
};

pub(crate) async fn evm(common: &Common, command: EvmCommand) -> anyhow::Result<()> {
    until_stopped(false, Box::pin(run(common, command))).await
}

async fn run(common: &Common, command: EvmCommand) -> anyhow::Result<()> {
    match command {
        EvmCommand::Init(args) => init(common, args).await,
        EvmCommand::Join(args) => groups::run(common, Group::Join(args)).await,
        EvmCommand::List(remote) => list(common, &remote).await,
        EvmCommand::Show(target) => show(common, &target).await,
        EvmCommand::Ticket(target) => groups::run(common, Group::Ticket(target)).await,
        EvmCommand::Vote(vote) => votes::vote(common, &vote).await,
        EvmCommand::Expel(args) => groups::run(common, Group::Expel(args)).await,
        EvmCommand::Recovery(args) => {
            if matches!(args, Recovery::Recover { .. }) {
                output::note(
                    "these are the group's block numbers; `aether evm show` has the chain's own",
                );
            }
            groups::run(common, Group::Recovery(args)).await
        }
        EvmCommand::Leave(args) => groups::run(common, Group::Leave(args)).await,
        EvmCommand::Export { args, file, local } => {
            genesis::export(common, &args, &file, local).await
        }
        EvmCommand::Prove { args, of, file, slot } => {
            proofs::prove(common, &args, &of, slot.as_deref(), &file).await
        }
        EvmCommand::Verify { file, trust } => proofs::verify(common, &file, trust).await,
    }
}

async fn init(common: &Common, args: Init) -> anyhow::Result<()> {
    let Init { new, chain_id, genesis, parameters } = args;
    let file = genesis.as_deref().map(genesis::read).transpose()?;
    let chain_id = chain_id.or_else(|| file.as_ref()?.chain_id());
    let node = Connected::new(common, &new.remote)?;
    let chain_id = chain_id.map_or_else(random_chain_id, Ok)?;
    let accounts = sum_balances(parameters.fund.into_iter().map(Ok)).map_err(anyhow::Error::msg)?;
    let request = NewChain {
        group: new.group(),
        accounts: accounts.iter().map(|(who, wei)| (who.to_string(), wei.to_string())).collect(),
        chain_id: Some(chain_id),
        gas_price: parameters.gas_price,
        gas_limit: parameters.gas_limit,
        governor: parameters.governor.map(|governor| governor.to_string()),
        history_seconds: Some(parameters.history.as_secs()),
        rules: None,
        decisions: parameters.policy.initial().iter().map(ToString::to_string).collect(),
    };
    let group = node.explain(match file {
        Some(file) => node.client.import_chain(&ChainImport::new(request, file.to_json())).await,
        None => node.client.create_chain(&request).await,
    })?;
    output::note(&format!("the chain id is {chain_id}"));
    print_ticket(common, &node, &group).await
}

fn block_text(chain: &Chain) -> String {
    chain.block.map_or("-".to_owned(), |block| block.to_string())
}

async fn list(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let chains = node.explain(node.client.chains().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&chains)?);
    }
    if chains.is_empty() {
        output::note("no chain has started; see `aether evm init` and `aether group list`");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "CHAIN ID", "BLOCK", "RPC"]);
    for chain in &chains {
        let rpc = chain.rpc.clone().unwrap_or("-".to_owned());
        table.add_row([
            output::sanitize(&chain.name),
            chain.chain_id.to_string(),
            block_text(chain),
            rpc,
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

async fn show(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let chain = node.explain(node.client.chain(&target.group).await)?;
    let health = groups::status::health(&node, &chain.id).await?;
    if common.output == Output::Json {
        let mut object = json!(chain);
        object["health"] = json!(health);
        return Ok(output::json(&object)?);
    }
    let no_listener = "none: start the node with --evm 127.0.0.1:8545";
    let mut table = output::table(&["NETWORK NAME", &output::sanitize(&chain.name)]);
    for (name, value) in [
        ("RPC URL", chain.rpc.clone().unwrap_or(no_listener.to_owned())),
        ("chain id", chain.chain_id.to_string()),
        ("currency symbol", "ETH".to_owned()),
        ("block", block_text(&chain)),
    ] {
        table.add_row([name, &value]);
    }
    table.add_rows(groups::status::health_rows(&health));
    for (name, value) in [
        ("gas price", format_amount(U256::from(chain.gas_price))),
        ("block gas limit", chain.gas_limit.to_string()),
        (
            "past state",
            humantime::format_duration(Duration::from_secs(chain.history_seconds)).to_string(),
        ),
        ("governor", chain.governor.clone().unwrap_or("-".to_owned())),
    ] {
        table.add_row([name, &value]);
    }
    if let Some((block, state)) = chain.oldest_block.zip(chain.oldest_state) {
        table.add_row(["this node has", &format!("blocks from {block}, state from {state}")]);
    }
    table.add_rows(chain.governance.iter().flat_map(|now| votes::rows(&chain.name, now)));
    Ok(output::line(&format!("{}\n\nFor viem:\ndefineChain({})", table.trim_fmt(), chain.viem))?)
}
