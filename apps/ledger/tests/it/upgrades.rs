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

#[tokio::test]
async fn a_program_that_does_not_know_the_rules_stops_and_one_that_does_goes_on() {
    let node = Node::spawn(Preset::Local).await.unwrap();
    let key = SecretKey::from_bytes([1; 32]);
    let governor = Some(Signers::one(key.public()).address());
    let me = Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: node.mesh(),
        name: "rules".to_owned(),
        time: 0,
        validators: Validators::new([me]).unwrap(),
        application: GenesisConfig { governor, ..GenesisConfig::default() }.encode(),
    };
    let old = Ledger::new(Program::<1>, &genesis).unwrap();
    let old = Group::open(&node, &genesis, old, Options::default()).await.unwrap();
    let mut wallet = Wallet::new(old.clone(), key.clone());
    wallet.call(&true).await.unwrap();
    assert!(wallet.call(&false).await.is_err(), "it knows no such rules");
    drop(wallet);
    old.shutdown().await;

    let new = Ledger::new(Program::<2>, &genesis).unwrap();
    let new = Group::open(&node, &genesis, new, Options::default()).await.unwrap();
    Wallet::new(new.clone(), key).call(&false).await.unwrap();
    let rules = new.query(|ledger, view| {
        (ledger.rules(view).0, view.read::<u32>(&aether_ledger::row_key(b"rules")))
    });
    assert_eq!(rules.await.unwrap(), (2, Some(2)));
}
