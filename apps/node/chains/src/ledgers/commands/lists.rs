//! The lists of ledgers, names, tokens and escrows, and the resolving of names.

use aether_ledger::Address;
use aether_mesh::access::Wall;
use aether_node_api::{
    client::ClientError,
    groups::client::GroupCall,
    ledgers::lists::{LedgerEscrow, LedgerName, LedgerToken},
};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output, unchanged};
use anyhow::bail;
use serde::Serialize;

use crate::{groups::cli::GroupArgs, ledgers::wallet::Wallet};

/// Resolves an address, the name of a key, or else a name that is registered on the ledger.
pub(super) async fn resolve(
    common: &Common,
    target: &GroupArgs,
    who: &str,
    call: GroupCall,
) -> anyhow::Result<Address> {
    let wallet = Wallet::new(&common.data_folder()?);
    // `main` is the default of many arguments, so whoever registers that name must not get it.
    let is_local = who.to_ascii_lowercase().contains("aeth1")
        || matches!(who, "main" | "" | "." | "..")
        || wallet.has(who).unwrap_or(false);
    if is_local {
        let address = wallet.address(who)?;
        if wallet.has(who).unwrap_or(false) {
            warn_of_namesake(common, target, who, address).await;
        }
        return Ok(address);
    }
    let node = Connected::new(common, &target.remote)?;
    node.explain(node.client.ledger(&target.group).await)?;
    match node.client.ledger_name(&target.group, &who.to_ascii_lowercase(), call).await {
        Err(ClientError::Refused(problem)) if problem.status == 404 => bail!(
            "key or name {who:?} not found: give an address, a key from `aether ledger keys list`, \
             or a name from `aether ledger names {}`",
            target.group
        ),
        found => {
            let LedgerName { name, account, .. } = node.explain(found)?;
            output::note(&format!("{} is registered as {account}", output::sanitize(&name)));
            Ok(account)
        }
    }
}

/// Warns if a key's name is also registered for another account. The key wins, or else anybody
/// could redirect or block payments by registering its name.
async fn warn_of_namesake(common: &Common, target: &GroupArgs, name: &str, own: Address) {
    let Ok(node) = Connected::new(common, &target.remote) else { return };
    let local = GroupCall { local: true, ..GroupCall::default() };
    let registered = unchanged::look(node.client.ledger_name(&target.group, name, local)).await;
    if let Some(LedgerName { account, .. }) = registered.filter(|found| found.account != own) {
        output::note(&format!(
            "warning: using your key {name}; on the ledger, that name stands for {account}"
        ));
    }
}

pub(super) async fn ledgers(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let all = node.explain(node.client.ledgers().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&all)?);
    }
    if all.ledgers.is_empty() {
        output::note("no ledger has started; `aether group list` shows those that are waiting");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "BLOCK", "VALIDATORS", "ID"]);
    for ledger in all.ledgers {
        let name = output::sanitize(&ledger.name);
        let validators = ledger.validators.len().to_string();
        table.add_row([name, ledger.height.to_string(), validators, ledger.id]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

pub(super) async fn names(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let page = async |after: Option<String>| {
        node.explain(node.client.ledger_names(&target.group, after.as_deref()).await)
    };
    let row = |LedgerName { name, account, owner, .. }: &LedgerName| {
        [name.clone(), account.to_string(), owner.to_string()]
    };
    print(common, ["NAME", "ACCOUNT", "OWNER"], page, row).await
}

pub(super) async fn tokens(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let page = async |after: Option<String>| {
        node.explain(node.client.ledger_tokens(&target.group, after.as_deref()).await)
    };
    let row = |LedgerToken { token, issuer, amount, .. }: &LedgerToken| {
        [token.to_string(), amount.to_string(), issuer.to_string()]
    };
    print(common, ["TOKEN", "SUPPLY", "ISSUER"], page, row).await
}

pub(super) async fn escrows(common: &Common, target: &GroupArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let page = async |after: Option<String>| {
        node.explain(node.client.ledger_escrows(&target.group, after.as_deref()).await)
    };
    let row = |escrow: &LedgerEscrow| {
        let token = escrow.token.as_ref().map_or("coins".to_owned(), ToString::to_string);
        [
            escrow.id.to_string(),
            format!("{} {token}", escrow.amount),
            Wall::from_secs(escrow.until_ms / 1000).to_string(),
            escrow.payer.to_string(),
            escrow.payee.to_string(),
        ]
    };
    print(common, ["ESCROW", "AMOUNT", "UNTIL", "PAYER", "PAYEE"], page, row).await
}

/// Prints all pages of a list. The first cell of a row is the key after which the next page starts.
async fn print<T: Serialize, const N: usize>(
    common: &Common,
    header: [&str; N],
    page: impl AsyncFn(Option<String>) -> anyhow::Result<Vec<T>>,
    row: impl Fn(&T) -> [String; N],
) -> anyhow::Result<()> {
    let mut table = output::table(&header);
    let mut after = None;
    loop {
        let items = page(after.clone()).await?;
        let Some(last) = items.last() else { break };
        after = row(last).into_iter().next();
        for item in &items {
            match common.output {
                Output::Json => output::json(item)?,
                Output::Table => {
                    table.add_row(row(item).map(|cell| output::sanitize(&cell)));
                }
            }
        }
    }
    match after {
        None => output::note(&format!("no {}s found", header[0].to_ascii_lowercase())),
        Some(_) if common.output == Output::Table => output::line(&table.trim_fmt())?,
        Some(_) => {}
    }
    Ok(())
}
