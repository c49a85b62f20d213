//! Client methods for ledgers: groups that maintain accounts.

use std::time::Duration;

use aether_ledger::{Address, Transaction, TransactionId};
use bytes::Bytes;
use reqwest::RequestBuilder;
use serde::de::DeserializeOwned;

use super::{
    Ledger, LedgerAccount, LedgerAccounts, LedgerBlock, LedgerBlocks, LedgerContent, LedgerFees,
    LedgerPayment, LedgerPayments, LedgerStatement, LedgerTransaction, Ledgers, NewLedger,
    lists::{LedgerEscrow, LedgerName, LedgerRules, LedgerToken},
};
use crate::{
    client::{Client, ClientError, Events, TIMEOUT},
    groups::{
        Group,
        client::{GroupCall, with_timeout},
    },
};

impl Client {
    /// Founds a ledger, in which `fees_to` receives all fees.
    pub async fn create_ledger(
        &self,
        new: &NewLedger,
        fees_to: Option<Address>,
    ) -> Result<Group, ClientError> {
        let mut url = self.path(["v1", "ledgers"])?;
        url.set_query(fees_to.map(|account| format!("fees_to={account}")).as_deref());
        self.json(self.http.post(url).json(new).timeout(TIMEOUT)).await
    }

    /// Pays the fees that the node has earned as a validator to an account.
    pub async fn collect_ledger_fees(
        &self,
        ledger: &str,
        to: &Address,
    ) -> Result<LedgerFees, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger, "fees", "collect"])?;
        url.query_pairs_mut().append_pair("to", &to.to_string());
        self.json(self.http.post(url).timeout(TIMEOUT)).await
    }

    /// Returns a ledger's validators and the parameters for signing its transactions.
    pub async fn ledger(&self, ledger: &str) -> Result<Ledger, ClientError> {
        self.json(self.http.get(self.path(["v1", "ledgers", ledger])?).timeout(TIMEOUT)).await
    }

    /// Like [`ledger`](Self::ledger), but answers at once, even on a node that is behind.
    pub async fn local_ledger(&self, ledger: &str) -> Result<Ledger, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger])?;
        url.set_query(Some("local=true"));
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns an account's balances.
    pub async fn ledger_account(
        &self,
        ledger: &str,
        address: &Address,
        call: GroupCall,
    ) -> Result<LedgerAccount, ClientError> {
        let address = address.to_string();
        let mut url = self.path(["v1", "ledgers", ledger, "accounts", &address])?;
        call.add_read_query(&mut url);
        self.json(with_timeout(self.http.get(url), call)).await
    }

    /// Lists up to `limit` payments, newest first. `before` is the previous page's `next`.
    pub async fn ledger_payments(
        &self,
        ledger: &str,
        address: &Address,
        before: Option<&str>,
        limit: usize,
    ) -> Result<LedgerPayments, ClientError> {
        let address = address.to_string();
        let mut url = self.path(["v1", "ledgers", ledger, "accounts", &address, "payments"])?;
        url.query_pairs_mut().append_pair("limit", &limit.to_string());
        if let Some(before) = before {
            url.query_pairs_mut().append_pair("before", before);
        }
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists coin balances, ordered by address. `after` is the previous page's `next`.
    pub async fn ledger_accounts(
        &self,
        ledger: &str,
        after: Option<&Address>,
    ) -> Result<LedgerAccounts, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger, "accounts"])?;
        if let Some(after) = after {
            url.query_pairs_mut().append_pair("after", &after.to_string());
        }
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists an account's balance changes, newest first. `before` is the previous page's `next`. A
    /// page ends once it has at least `limit` changes.
    pub async fn ledger_statement(
        &self,
        ledger: &str,
        address: &Address,
        before: Option<u64>,
        limit: usize,
    ) -> Result<LedgerStatement, ClientError> {
        let address = address.to_string();
        let mut url = self.path(["v1", "ledgers", ledger, "accounts", &address, "statement"])?;
        url.query_pairs_mut().append_pair("limit", &limit.to_string());
        if let Some(before) = before {
            url.query_pairs_mut().append_pair("before", &before.to_string());
        }
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns a ledger's binary genesis, whose hash is its id.
    pub async fn ledger_genesis(&self, ledger: &str) -> Result<Bytes, ClientError> {
        let url = self.path(["v1", "ledgers", ledger, "genesis"])?;
        self.bytes(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns a proof of an account's coin balance, for `aether ledger verify`.
    pub async fn ledger_proof(
        &self,
        ledger: &str,
        address: &Address,
        call: GroupCall,
    ) -> Result<Bytes, ClientError> {
        let address = address.to_string();
        let mut url = self.path(["v1", "ledgers", ledger, "accounts", &address, "proof"])?;
        call.add_deadline(&mut url);
        self.bytes(with_timeout(self.http.get(url), call)).await
    }

    /// Returns a proof that a transaction has or hasn't yet taken effect, for `aether ledger
    /// verify`.
    pub async fn transaction_proof(
        &self,
        ledger: &str,
        id: &TransactionId,
        call: GroupCall,
    ) -> Result<Bytes, ClientError> {
        let id = id.to_string();
        let mut url = self.path(["v1", "ledgers", ledger, "transactions", &id, "proof"])?;
        call.add_deadline(&mut url);
        self.bytes(with_timeout(self.http.get(url), call)).await
    }

    /// Returns the version of a ledger's rules, and any scheduled upgrade.
    pub async fn ledger_rules(&self, ledger: &str) -> Result<LedgerRules, ClientError> {
        let url = self.path(["v1", "ledgers", ledger, "rules"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Casts the node's vote for a version of the rules, on a ledger without a governor.
    pub async fn vote_for_ledger_rules(
        &self,
        ledger: &str,
        version: u32,
        call: GroupCall,
    ) -> Result<LedgerRules, ClientError> {
        let mut url =
            self.path(["v1", "ledgers", ledger, "rules", &version.to_string(), "vote"])?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.post(url), call)).await
    }

    /// Returns the transactions that a block has refused, and that have paid their fee.
    pub async fn ledger_charged(
        &self,
        ledger: &str,
        height: u64,
    ) -> Result<Vec<TransactionId>, ClientError> {
        let url = self.path(["v1", "ledgers", ledger, "blocks", &height.to_string(), "charged"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Resolves a registered name. An unregistered one fails with status 404.
    pub async fn ledger_name(
        &self,
        ledger: &str,
        name: &str,
        call: GroupCall,
    ) -> Result<LedgerName, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger, "names", name])?;
        call.add_read_query(&mut url);
        self.json(with_timeout(self.http.get(url), call)).await
    }

    /// Returns a page of the registered names that follow `after`. The last page is empty.
    pub async fn ledger_names(
        &self,
        ledger: &str,
        after: Option<&str>,
    ) -> Result<Vec<LedgerName>, ClientError> {
        self.ledger_list(ledger, "names", after).await
    }

    /// Returns a page of the tokens whose symbols follow `after`. The last page is empty.
    pub async fn ledger_tokens(
        &self,
        ledger: &str,
        after: Option<&str>,
    ) -> Result<Vec<LedgerToken>, ClientError> {
        self.ledger_list(ledger, "tokens", after).await
    }

    /// Returns a page of the unsettled escrows whose ids follow `after`. The last page is empty.
    pub async fn ledger_escrows(
        &self,
        ledger: &str,
        after: Option<&str>,
    ) -> Result<Vec<LedgerEscrow>, ClientError> {
        self.ledger_list(ledger, "escrows", after).await
    }

    async fn ledger_list<T: DeserializeOwned>(
        &self,
        ledger: &str,
        list: &str,
        after: Option<&str>,
    ) -> Result<Vec<T>, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger, list])?;
        url.query_pairs_mut().extend_pairs(after.map(|key| ("after", key)));
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists the node's ledgers.
    pub async fn ledgers(&self) -> Result<Ledgers, ClientError> {
        self.json(self.get("/v1/ledgers").timeout(TIMEOUT)).await
    }

    /// Lists up to `limit` final blocks, newest first. `before` is the previous page's `next`.
    pub async fn ledger_blocks(
        &self,
        ledger: &str,
        before: Option<u64>,
        limit: u64,
    ) -> Result<LedgerBlocks, ClientError> {
        let mut url = self.path(["v1", "ledgers", ledger, "blocks"])?;
        url.query_pairs_mut().append_pair("limit", &limit.to_string());
        if let Some(before) = before {
            url.query_pairs_mut().append_pair("before", &before.to_string());
        }
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns a final block with its transactions.
    pub async fn ledger_block(
        &self,
        ledger: &str,
        height: u64,
    ) -> Result<LedgerContent, ClientError> {
        let url = self.path(["v1", "ledgers", ledger, "blocks", &height.to_string()])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Streams final blocks, starting after a height or from now.
    pub async fn ledger_events(
        &self,
        ledger: &str,
        after: Option<u64>,
    ) -> Result<Events<LedgerBlock>, ClientError> {
        let request = self.http.get(self.path(["v1", "ledgers", ledger, "events"])?);
        self.events(resume_after(request, after)).await
    }

    /// Streams an account's payments, starting after a block or from now. Some may be repeated
    /// after an interruption.
    pub async fn payment_events(
        &self,
        ledger: &str,
        address: &Address,
        after: Option<u64>,
    ) -> Result<Events<LedgerPayment>, ClientError> {
        let address = address.to_string();
        let url = self.path(["v1", "ledgers", ledger, "accounts", &address, "events"])?;
        self.events(resume_after(self.http.get(url), after)).await
    }

    /// Submits a signed transaction, and waits up to `deadline` for it to become final.
    pub async fn submit_transaction(
        &self,
        ledger: &str,
        transaction: &Transaction,
        deadline: Duration,
    ) -> Result<LedgerTransaction, ClientError> {
        self.submit(ledger, transaction, deadline, false).await
    }

    /// Submits a [request](Transaction::request), and waits up to `deadline` for it to become
    /// final. If the account has already made the request, even with another nonce, returns that
    /// transaction instead.
    pub async fn submit_request(
        &self,
        ledger: &str,
        transaction: &Transaction,
        deadline: Duration,
    ) -> Result<LedgerTransaction, ClientError> {
        self.submit(ledger, transaction, deadline, true).await
    }

    async fn submit(
        &self,
        ledger: &str,
        transaction: &Transaction,
        deadline: Duration,
        once: bool,
    ) -> Result<LedgerTransaction, ClientError> {
        let call = GroupCall { deadline, local: false };
        let mut url = self.path(["v1", "ledgers", ledger, "transactions"])?;
        call.add_deadline(&mut url);
        if once {
            url.query_pairs_mut().append_pair("once", "true");
        }
        let request = self.http.post(url).header("content-type", "application/octet-stream");
        self.json(with_timeout(request.body(transaction.encode()), call)).await
    }

    /// Returns a transaction's status.
    pub async fn ledger_transaction(
        &self,
        ledger: &str,
        id: &TransactionId,
    ) -> Result<LedgerTransaction, ClientError> {
        let url = self.path(["v1", "ledgers", ledger, "transactions", &id.to_string()])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }
}

fn resume_after(request: RequestBuilder, after: Option<u64>) -> RequestBuilder {
    match after {
        Some(after) => request.header("last-event-id", after),
        None => request,
    }
}
