//! The flags that name decisions.

use aether_evm::{Decision, Right};
use aether_node_frame::typed;
use clap::Args;

use crate::groups::cli::GroupCallArgs;

/// Returns the parser of a flag's value. A decision's text is its flag and that value.
fn flag(name: &'static str) -> impl Fn(&str) -> Result<Decision, String> + Clone {
    move |text| {
        let number = match name {
            "contract-size" => typed::size(text),
            "gas-limit" | "transaction-gas" | "rules" => typed::number(text),
            "senders" | "deployers" => {
                return typed::lowercase(&format!("{name}={}", typed::trim(text)));
            }
            _ => return format!("{name}={}", typed::trim(text)).parse(),
        };
        format!("{name}={}", number?).parse()
    }
}

/// The flags that founding a chain and voting share.
#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// The most gas of one transaction; at first 16777216
    #[arg(long, value_name = "GAS", value_parser = flag("transaction-gas"))]
    transaction_gas: Option<Decision>,
    /// The most bytes of a contract's code; at first 24576
    #[arg(long, value_name = "BYTES", value_parser = flag("contract-size"))]
    contract_size: Option<Decision>,
    /// The account that gets the fees; at first `none`, which burns them
    #[arg(long, value_name = "ADDRESS", value_parser = flag("fees-to"))]
    fees_to: Option<Decision>,
    /// Who may send: `anyone` or `listed`; at first `listed` if a sender is named
    #[arg(long, value_name = "WHO", value_parser = flag("senders"))]
    senders: Option<Decision>,
    /// Who may deploy: `anyone` or `listed`; at first `listed` if a deployer is named
    #[arg(long, value_name = "WHO", value_parser = flag("deployers"))]
    deployers: Option<Decision>,
    /// Put an account on the list of senders; may be repeated
    #[arg(long, value_name = "ADDRESS", value_parser = flag("allow-sender"))]
    allow_sender: Vec<Decision>,
    /// Put an account or a factory on the list of deployers; may be repeated
    #[arg(long, value_name = "ADDRESS", value_parser = flag("allow-deployer"))]
    allow_deployer: Vec<Decision>,
}

impl Policy {
    fn named(&self) -> impl Iterator<Item = Decision> {
        let single =
            [self.transaction_gas, self.contract_size, self.fees_to, self.senders, self.deployers];
        let listed = self.allow_sender.iter().chain(&self.allow_deployer);
        single.into_iter().flatten().chain(listed.copied())
    }

    /// Returns the decisions of a new chain, on which naming an account turns its list on.
    pub(crate) fn initial(&self) -> Vec<Decision> {
        let mut all: Vec<_> = self.named().collect();
        if self.senders.is_none() && !self.allow_sender.is_empty() {
            all.push(Decision::Restrict(Right::Send, true));
        }
        if self.deployers.is_none() && !self.allow_deployer.is_empty() {
            all.push(Decision::Restrict(Right::Deploy, true));
        }
        all
    }
}

#[derive(Debug, Args)]
pub struct Vote {
    #[command(flatten)]
    pub(crate) args: GroupCallArgs,
    /// The price of gas; in wei, or with a unit
    #[arg(long, value_name = "PRICE", value_parser = flag("gas-price"))]
    gas_price: Option<Decision>,
    /// The gas limit of a block
    #[arg(long, value_name = "GAS", value_parser = flag("gas-limit"))]
    gas_limit: Option<Decision>,
    #[command(flatten)]
    policy: Policy,
    /// Take an account off the list of senders; may be repeated
    #[arg(long, value_name = "ADDRESS", value_parser = flag("remove-sender"))]
    remove_sender: Vec<Decision>,
    /// Take an account off the list of deployers; may be repeated
    #[arg(long, value_name = "ADDRESS", value_parser = flag("remove-deployer"))]
    remove_deployer: Vec<Decision>,
    /// Create ether for an account; may be repeated
    #[arg(long, value_name = "ADDRESS=ETHER", value_parser = flag("mint"))]
    mint: Vec<Decision>,
    /// The account or contract that may decide alone, or `none`
    #[arg(long, value_name = "ADDRESS", value_parser = flag("governor"))]
    governor: Option<Decision>,
    /// Begin this version of the rules once a quorum has it; the current one cancels an upgrade
    #[arg(long, value_name = "VERSION", value_parser = flag("rules"))]
    rules: Option<Decision>,
    /// Take back this node's open vote for these changes
    #[arg(long)]
    pub(crate) withdraw: bool,
}

impl Vote {
    pub(crate) fn decisions(&self) -> Vec<Decision> {
        let single = [self.gas_price, self.gas_limit, self.governor, self.rules];
        let repeated = self.remove_sender.iter().chain(&self.remove_deployer).chain(&self.mint);
        single.into_iter().flatten().chain(self.policy.named()).chain(repeated.copied()).collect()
    }
}
