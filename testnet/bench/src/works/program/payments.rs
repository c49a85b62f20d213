//! Payments on the testnet's ledger by the HTTP API, among the accounts of the workload `ledger`.

use aether_consensus::GroupId;
use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Turn, clients::take_turn, http1};
use crate::works::{
    api::Api,
    ledger::trial::{ACCOUNTS, Payers},
    testnet::Testnet,
};

const LEDGER: &str = "/v1/ledgers/dev";
/// The initial balance of each account, which is more than it will spend.
const COINS: u64 = 1000;
/// The signed payments that an account has before a turn. If they run out, the turn is shorter.
const STOCK: usize = 40;

#[derive(Deserialize)]
struct Account {
    coins: u64,
    nonce: usize,
}

/// The clients of one ledger.
pub(super) struct Payments {
    ledger: GroupId,
    payers: Payers,
    /// Each account's requests with signed payments. It has a connection of its own.
    unsent: Vec<Vec<Vec<u8>>>,
    paid: usize,
}

impl Payments {
    /// Gives each account its coins.
    pub(super) async fn fund(testnet: &Testnet) -> Result<Self> {
        let payers = Payers::new(0);
        let to: Vec<_> =
            (0..ACCOUNTS).map(|account| (payers.address(account).to_string(), COINS)).collect();
        let call = json!({ "pay": { "to": to } }).to_string();
        testnet.run(&["ledger", "call", "dev", &call, "--from", "alice"]).await?;
        let mut api = Api::connect(testnet.api_ports[0]).await?;
        let ledger: Value = serde_json::from_slice(&api.get(LEDGER).await?)?;
        let id = ledger["id"].as_str().context("the ledger has no id")?.parse()?;
        let unsent = vec![Vec::new(); ACCOUNTS];
        Ok(Self { ledger: GroupId::from_hash(id), payers, unsent, paid: 0 })
    }

    pub(super) fn pay(&mut self, testnet: &Testnet) -> Result<Turn> {
        let path = format!("{LEDGER}/transactions?deadline_seconds=50");
        for (payer, unsent) in self.unsent.iter_mut().enumerate() {
            while unsent.len() < STOCK {
                let payment = self.payers.pay(&self.ledger, payer)?;
                unsent.push(http1::encode_post(
                    &path,
                    "application/octet-stream",
                    &payment.encode(),
                ));
            }
        }
        let ports = &testnet.api_ports;
        let (turn, answers) = take_turn(testnet, ports, ACCOUNTS, &|payer, socket, end| {
            http1::exchange(socket, &self.unsent[payer], end)
        })?;
        for (unsent, answers) in self.unsent.iter_mut().zip(answers) {
            for answer in &answers {
                let answer: Value = serde_json::from_slice(answer)?;
                ensure!(answer["standing"] == "final", "a payment isn't final: {answer}");
            }
            unsent.drain(..answers.len());
            self.paid += answers.len();
        }
        Ok(turn)
    }

    /// Checks that as many payments took effect as were answered, and that no coin is made or lost.
    pub(super) async fn audit(&self, testnet: &Testnet) -> Result<()> {
        let read = async |(account, port)| {
            let path = format!("{LEDGER}/accounts/{}", self.payers.address(account));
            let body = Api::connect(port).await?.get(&path).await?;
            anyhow::Ok(serde_json::from_slice::<Account>(&body)?)
        };
        let ports = testnet.api_ports.iter().copied().cycle();
        let accounts = try_join_all((0..ACCOUNTS).zip(ports).map(read)).await?;
        let applied: usize = accounts.iter().map(|account| account.nonce).sum();
        ensure!(applied == self.paid, "{applied} payments took effect, not {}", self.paid);
        let coins: u64 = accounts.iter().map(|account| account.coins).sum();
        let funded = COINS * ACCOUNTS as u64;
        ensure!(coins == funded, "the accounts have {coins} coins, not {funded}");
        Ok(())
    }
}
