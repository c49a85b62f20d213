//! The transactions of a run, and the least work that they take.

use aether_evm::{Address, B256, Bytes, U256, dev};
use alloy_consensus::{Transaction as _, TxEip1559, TxEnvelope};
use alloy_eips::eip2718::Decodable2718 as _;
use alloy_primitives::{TxKind, hex, keccak256};
use anyhow::{Context as _, ensure};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use revm::{
    Context, ExecuteCommitEvm as _, MainBuilder as _, MainContext as _,
    context::{CfgEnv, TxEnv},
    database::InMemoryDB,
    precompile::secp256k1::ecrecover,
    primitives::hardfork::SpecId,
    state::AccountInfo,
};

pub(super) const ACCOUNTS: usize = 256;
/// The number of connections. Each account always uses the same one.
pub(super) const LANES: usize = 8;
pub(super) const ETHER: u128 = 10_u128.pow(18);

/// Transactions by connection, and each account's nonce after them.
pub(super) struct Phase {
    pub(super) lanes: [Vec<Bytes>; LANES],
    pub(super) nonces: Vec<(Address, u64)>,
}

pub(super) struct Senders {
    rng: ChaCha8Rng,
    keys: Vec<dev::Key>,
    addresses: Vec<Address>,
    nonces: Vec<u64>,
    /// The transactions that were signed since the last phase.
    lanes: [Vec<Bytes>; LANES],
}

pub(super) fn input(signature: &str, arguments: &[B256]) -> Bytes {
    [&keccak256(signature)[..4], &arguments.iter().flat_map(|word| word.0).collect::<Vec<_>>()]
        .concat()
        .into()
}

impl Senders {
    /// Only the first account has ether at the start.
    pub(super) fn new(seed: u64) -> Self {
        let keys: Vec<_> = (0..ACCOUNTS).map(dev::Key::test).collect();
        let addresses = keys.iter().map(dev::Key::address).collect();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Self { rng, keys, addresses, nonces: vec![0; ACCOUNTS], lanes: Default::default() }
    }

    pub(super) fn sign(
        &mut self,
        sender: usize,
        to: TxKind,
        gas_limit: u64,
        value: u128,
        input: Bytes,
    ) {
        let transaction = TxEip1559 {
            chain_id: dev::CHAIN_ID,
            nonce: self.nonces[sender],
            gas_limit,
            max_fee_per_gas: 2_000_000_000,
            to,
            value: U256::from(value),
            input,
            ..TxEip1559::default()
        };
        self.nonces[sender] += 1;
        self.lanes[sender % LANES].push(self.keys[sender].sign(transaction));
    }

    /// Takes the transactions that have been signed.
    pub(super) fn phase(&mut self) -> Phase {
        let nonces = self.addresses.iter().copied().zip(self.nonces.clone());
        Phase { lanes: std::mem::take(&mut self.lanes), nonces: nonces.collect() }
    }

    /// Signs the deployment of runtime code, and returns its address.
    pub(super) fn deploy(&mut self, code: &[u8]) -> anyhow::Result<Address> {
        let address = self.addresses[0].create(self.nonces[0]);
        let len = u16::try_from(code.len())?.to_be_bytes();
        let copier = [&[0x61][..], &len, &hex!("80 600a 5f 39 5f f3")].concat();
        self.sign(0, TxKind::Create, 1_000_000, 0, [&copier, code].concat().into());
        Ok(address)
    }

    /// Returns the address of a token, and phases that fund all accounts and give them tokens.
    pub(super) fn fund(&mut self) -> anyhow::Result<(Address, [Phase; 2])> {
        let token = self.deploy(&hex::decode(include_str!("Token.hex").trim())?)?;
        for payee in 1..ACCOUNTS {
            self.sign(0, self.addresses[payee].into(), 21_000, 10 * ETHER, Bytes::new());
        }
        let fund = self.phase();
        for sender in 0..ACCOUNTS {
            self.sign(sender, token.into(), 60_000, 0, input("mint()", &[]));
        }
        Ok((token, [fund, self.phase()]))
    }

    /// Signs a transfer of one wei, or of one unit of a token with this gas limit.
    pub(super) fn transfer(&mut self, sender: usize, token: Option<(Address, u64)>, to: Address) {
        let Some((token, gas_limit)) = token else {
            return self.sign(sender, to.into(), 21_000, 1, Bytes::new());
        };
        let input = input("transfer(address,uint256)", &[to.into_word(), U256::ONE.into()]);
        self.sign(sender, token.into(), gas_limit, 0, input);
    }

    /// Returns a phase that moves ether with web3j's default gas limit.
    pub(super) fn generous(&mut self, count: u64) -> Phase {
        for (sender, _) in (0..ACCOUNTS).cycle().zip(0..count) {
            let payee = self.addresses[self.rng.random_range(0..ACCOUNTS)];
            self.sign(sender, payee.into(), 9_000_000, 1, Bytes::new());
        }
        self.phase()
    }

    /// Returns phases that fund all accounts, give them tokens, and move ether and then tokens.
    pub(super) fn phases(&mut self, count: u64) -> anyhow::Result<[Phase; 4]> {
        let (token, [fund, mint]) = self.fund()?;
        let [ether, tokens] = [None, Some((token, 40_000))].map(|token| {
            for (sender, _) in (0..ACCOUNTS).cycle().zip(0..count) {
                let payee = self.addresses[self.rng.random_range(0..ACCOUNTS)];
                self.transfer(sender, token, payee);
            }
            self.phase()
        });
        Ok([fund, mint, ether, tokens])
    }
}

/// Returns the state in which the first phase starts.
pub(super) fn first_state() -> InMemoryDB {
    let mut state = InMemoryDB::default();
    let funded = AccountInfo::from_balance(U256::from(10_000 * ETHER));
    state.insert_account_info(dev::Key::test(0).address(), funded);
    state
}

/// Does only what no validator can avoid: recovers each sender, and runs revm.
pub(super) fn execute(state: &mut InMemoryDB, phase: &Phase) -> anyhow::Result<()> {
    let cfg = CfgEnv::new_with_spec(SpecId::OSAKA).with_chain_id(dev::CHAIN_ID);
    let mut evm = Context::mainnet().with_cfg(cfg).with_db(state).build_mainnet();
    for raw in phase.lanes.iter().flatten() {
        let signed = TxEnvelope::decode_2718_exact(raw)?;
        let signature = signed.signature();
        let compact: [u8; 64] = *signature.as_bytes().first_chunk().context("a short signature")?;
        let sender = ecrecover(&compact.into(), signature.v().into(), &signed.signature_hash())?;
        let transaction = TxEnv {
            caller: Address::from_word(sender),
            gas_limit: signed.gas_limit(),
            gas_price: 1_000_000_000,
            kind: signed.kind(),
            value: signed.value(),
            data: signed.input().clone(),
            nonce: signed.nonce(),
            chain_id: signed.chain_id(),
            ..TxEnv::default()
        };
        ensure!(evm.transact_commit(transaction)?.is_success(), "a transaction failed");
    }
    Ok(())
}
