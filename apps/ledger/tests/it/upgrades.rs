//! Upgrades of the rules at a given height.

use aether_consensus::{Genesis, Group, Options, Validator, Validators};
use aether_core::{PublicKey, SecretKey, Signature};
use aether_ledger::{
    Application, GenesisConfig, Host, Ledger, Refused, Sandbox, SignError, Signer, Signers,
    Transaction, Upgrade, UpgradeError, Wallet,
    tokens::{Call, Refusal, Tokens},
};
use aether_light::GroupId;
use aether_mesh::{Node, Preset};

fn upgrade(rules: u32, height: u64) -> Call {
    Call::Upgrade(Upgrade { rules, height })
}

fn ask(chain: &mut Sandbox<Tokens>, by: u64, rules: u32, height: u64) -> Result<(), UpgradeError> {
    match chain.call(&chain.key(by), &upgrade(rules, height)) {
        Ok(_) => Ok(()),
        Err(Refused::Application(Refusal::Upgrade(error))) => Err(error),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn who_governs_decides_on_later_rules_and_nobody_else() {
    let mut chain = Sandbox::new(Tokens, [10]);
    assert_eq!(ask(&mut chain, 0, 2, 9), Err(UpgradeError::Fixed));
    let governor = chain.address(0);
    let mut chain = Sandbox::with(Tokens, [10], |it| it.governor = Some(governor));
    assert_eq!(ask(&mut chain, 1, 2, 9), Err(UpgradeError::Governor { governor }));
    // Each executed call gets its own block.
    assert_eq!(ask(&mut chain, 0, 2, 1), Err(UpgradeError::Late { height: 1 }));
    assert_eq!(ask(&mut chain, 0, 1, 9), Err(UpgradeError::Old { rules: 1 }));
    assert_eq!(ask(&mut chain, 0, 2, 9), Ok(()));
    assert_eq!(ask(&mut chain, 0, 3, 9), Ok(()), "it may be decided otherwise until then");
}

/// An application that supports rules up to `RULES`, and records the version it ran under.
struct Program<const RULES: u32>;

impl<const RULES: u32> Application for Program<RULES> {
    type Call = bool;
    type Error = UpgradeError;

    const RULES: u32 = RULES;

    fn execute(&self, upgrades: bool, host: &mut Host<'_>) -> Result<(), UpgradeError> {
        let (rules, height) = (host.rules(), host.block().height);
        host.write(b"rules", &rules);
        let next = Upgrade { rules: rules + 1, height: height + 1 };
        if upgrades { host.upgrade(next) } else { Ok(()) }
    }
}

/// An external signer that refuses some transactions.
struct SelectiveSigner(SecretKey);

impl Signer for SelectiveSigner {
    fn public(&self) -> PublicKey {
        self.0.public()
    }

    async fn sign_transaction(
        &mut self,
        chain: &GroupId,
        transaction: &Transaction,
    ) -> Result<Signature, SignError> {
        match transaction.nonce {
            0 => Err(SignError::Refused { reason: "not today".to_owned() }),
            1 => Ok(self.0.sign(chain.as_hash())),
            _ => Ok(self.0.sign(&transaction.id(chain).0)),
        }
    }
}

#[tokio::test]
async fn a_signer_may_refuse_and_has_to_sign_what_it_is_asked_for() {
    let (chain, key) =
        (*Sandbox::new(Tokens, [10]).ledger().chain(), SecretKey::from_bytes([1; 32]));
    let signers = Signers::one(key.public());
    let mut signer = SelectiveSigner(key);
    let mut sign = async |nonce| {
        let call = Call::Pay { token: None, to: Vec::new() };
        let mut transaction = Transaction::new(&chain, signers.clone(), nonce, &call).unwrap();
        let signed = transaction.sign_by(&chain, &mut signer).await;
        signed.map(|is_whole| is_whole && transaction.verify(&chain).is_ok())
    };
    assert_eq!(sign(0).await, Err(SignError::Refused { reason: "not today".to_owned() }));
    assert_eq!(sign(1).await, Err(SignError::Other));
    assert_eq!(sign(2).await, Ok(true));
}

#[test]
fn no_version_or_height_ends_the_old_rules_and_an_overdue_upgrade_can_be_cancelled() {
    let governor = Sandbox::new(Tokens, []).address(0);
    for rules in [Tokens::RULES + 1, 200, u32::MAX] {
        for height in [2, 3, u64::MAX] {
            let mut chain = Sandbox::with(Tokens, [10], |config| config.governor = Some(governor));
            assert_eq!(ask(&mut chain, 0, rules, height), Ok(()));
            assert_eq!(ask(&mut chain, 0, 0, 9), Err(UpgradeError::Old { rules: 1 }));
            assert_eq!(ask(&mut chain, 0, 1, 9).is_ok(), height == 2);
            assert_eq!(ask(&mut chain, 0, 2, 9), Ok(()));
        }
    }
}

fn governor() -> SecretKey {
    SecretKey::from_bytes([1; 32])
}

/// Starts the validators' nodes of a ledger without fees.
pub(crate) async fn found(count: usize) -> (Vec<Node>, Genesis) {
    let mut nodes = Vec::new();
    let mut seeds = Vec::new();
    for _ in 0..count {
        let builder = Node::builder(Preset::Local).mesh("rules").seeds(seeds.clone());
        let node = builder.spawn().await.unwrap();
        seeds.extend(node.addresses().await.unwrap());
        nodes.push(node);
    }
    let governor = Some(Signers::one(governor().public()).address());
    let validator = |node: &Node| Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "rules".to_owned(),
        time: 0,
        validators: Validators::new(nodes.iter().map(validator)).unwrap(),
        application: GenesisConfig { governor, ..GenesisConfig::default() }.encode(),
    };
    (nodes, genesis)
}

pub(crate) async fn open<A: Application>(
    node: &Node,
    genesis: &Genesis,
    program: A,
) -> Group<Ledger<A>> {
    let ledger = Ledger::new(program, genesis).unwrap();
    Group::open(node, genesis, ledger, Options::default()).await.unwrap()
}

/// Makes a call, and returns the version that it ran under.
async fn run<const RULES: u32>(member: &Group<Ledger<Program<RULES>>>, upgrades: bool) -> u32 {
    Wallet::new(member.clone(), governor()).call(&upgrades).await.unwrap();
    let rules = member.query_local(|_, view| view.read(&aether_ledger::row_key(b"rules")));
    rules.await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_wait_for_a_quorum_and_then_a_program_without_them_stops_until_it_is_upgraded() {
    let (nodes, genesis) = found(4).await;
    let mut old = Vec::new();
    for node in &nodes {
        old.push(open(node, &genesis, Program::<1>).await);
    }
    for member in &old {
        run(member, false).await;
    }
    run(&old[0], true).await;
    let mut new = Vec::new();
    for node in &nodes[..3] {
        for member in &new {
            assert_eq!(run(member, false).await, 1);
        }
        assert_eq!(run(&old[0], false).await, 1);
        old.remove(0).shutdown().await;
        new.push(open(node, &genesis, Program::<2>).await);
    }
    let begun = async { while run(&new[2], false).await == 1 {} };
    tokio::time::timeout(std::time::Duration::from_secs(120), begun).await.unwrap();

    let outdated = old.remove(0);
    let refused = Wallet::new(outdated.clone(), governor()).call(&false).await;
    assert!(refused.is_err(), "it knows no such rules");
    outdated.shutdown().await;
    let last = open(&nodes[3], &genesis, Program::<2>).await;
    assert_eq!(run(&last, false).await, 2);
    assert_eq!(last.query(|ledger, view| ledger.rules(view).0).await.unwrap(), 2);
}

/// A program with version 1, whose upgrades up to `UNCONFIRMED` begin without a quorum.
struct Unconfirmed<const UNCONFIRMED: u32>;

impl<const UNCONFIRMED: u32> Application for Unconfirmed<UNCONFIRMED> {
    type Call = bool;
    type Error = UpgradeError;

    const UNCONFIRMED_RULES: Option<u32> = Some(UNCONFIRMED);

    fn execute(&self, upgrades: bool, host: &mut Host<'_>) -> Result<(), UpgradeError> {
        Program::<1>.execute(upgrades, host)
    }
}

#[tokio::test]
async fn a_ledger_that_halted_as_earlier_releases_do_goes_on_with_or_without_the_new_rules() {
    for has_rules in [true, false] {
        let (nodes, genesis) = found(1).await;
        let old = open(&nodes[0], &genesis, Unconfirmed::<{ u32::MAX }>).await;
        let mut wallet = Wallet::new(old.clone(), governor());
        wallet.call(&true).await.unwrap();
        assert!(wallet.call(&false).await.is_err(), "it knows no such rules");
        old.shutdown().await;
        if has_rules {
            let new = open(&nodes[0], &genesis, Program::<2>).await;
            // The rules begin after a block that states that a quorum has them.
            new.query(|_, _| ()).await.unwrap();
            assert_eq!(run(&new, false).await, 2);
        } else {
            let new = open(&nodes[0], &genesis, Unconfirmed::<1>).await;
            Wallet::new(new.clone(), governor()).call(&false).await.unwrap();
            assert_eq!(new.query(|ledger, view| ledger.rules(view).0).await.unwrap(), 1);
        }
    }
}
