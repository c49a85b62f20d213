//! Who may send, and who may deploy.

use alloy_consensus::TxEip7702;
use alloy_eips::eip7702::Authorization;
use alloy_primitives::{B256, Signature};
use secp256k1::{Message, SECP256K1};

use super::*;
use crate::{contracts, settings};

/// Creates an empty contract.
pub(super) const FACTORY: &[u8] = &hex!("5f5f5f f0 00");

/// Returns code that passes its input on, by `CALL` or by `DELEGATECALL`, and ignores the result.
pub(super) fn forwarder(to: Address, delegates: bool) -> Vec<u8> {
    let (value, operation): (&[u8], u8) = if delegates { (&[], 0xf4) } else { (&[0x5f], 0xf1) };
    [&hex!("36 5f5f 37 5f5f 36 5f")[..], value, &[0x73], to.as_slice(), &[0x5a, operation]].concat()
}

/// Has the member send another account's delegation (EIP-7702).
fn delegate(trial: &mut Trial<'_, '_>, key: usize, to: Address) -> Result<Executed, Refusal> {
    let nonce = trial.account(address(key)).nonce;
    let authorization = Authorization { chain_id: U256::from(7), address: to, nonce };
    let secret = secp256k1::SecretKey::from_byte_array(Key::test(key).secret().0).unwrap();
    let message = Message::from_digest(authorization.signature_hash().0);
    let signed = SECP256K1.sign_ecdsa_recoverable(message, &secret);
    let (parity, compact) = signed.serialize_compact();
    let signature = Signature::from_bytes_and_parity(&compact, i32::from(parity) == 1);
    let raw = Key::test(MEMBER).sign(TxEip7702 {
        chain_id: 7,
        nonce: trial.account(address(MEMBER)).nonce,
        gas_limit: 100_000,
        max_fee_per_gas: GWEI.into(),
        authorization_list: vec![authorization.into_signed(signature)],
        ..TxEip7702::default()
    });
    trial.send_raw(raw)
}

/// Whether a transaction creates a contract.
fn creates(trial: &mut Trial<'_, '_>, key: usize, transaction: TxEip1559) -> bool {
    let before = trial.state.scan(b"r").len();
    trial.send(key, transaction).is_ok() && trial.state.scan(b"r").len() > before
}

#[test]
fn only_listed_accounts_send_or_delegate() {
    let mut config = config(2);
    config.decisions = vec![
        Decision::Restrict(Right::Send, true),
        Decision::Allow(Right::Send, address(MEMBER), true),
    ];
    run(&config, |trial| {
        let before = trial.state.scan(&[]);
        assert_refused(trial.send(STRANGER, ping()), "not allowed to send");
        assert_refused(trial.send(STRANGER, govern("rules()", &[])), "not allowed to send");
        assert_refused(trial.send(GOVERNOR, ping()), "not allowed to send");
        assert_refused(delegate(trial, STRANGER, address(9)), "not allowed to send");
        assert_eq!(trial.state.scan(&[]), before);
        delegate(trial, STRANGER, Address::ZERO).unwrap();

        let stranger = word_of(Some(address(STRANGER)));
        trial.send(GOVERNOR, govern("allowSender(address,bool)", &[stranger, U256::ONE])).unwrap();
        trial.send(STRANGER, ping()).unwrap();
        delegate(trial, STRANGER, address(9)).unwrap();
        trial.decide(&[Decision::Allow(Right::Send, address(MEMBER), false)]);
        assert_refused(trial.send(MEMBER, ping()), "not allowed to send");
        assert_eq!(settings::list(&*trial.state, Right::Send), [address(STRANGER)]);
    });
}

#[test]
fn every_way_to_deploy_needs_the_right() {
    run(&config(2), |trial| {
        let factory = trial.deploy(MEMBER, FACTORY);
        let borrower = trial.deploy(MEMBER, &forwarder(factory, true));
        delegate(trial, STRANGER, factory).unwrap();
        let [(create2, _), (safe_factory, _), ..] = contracts::all();
        let ways = [
            call(TxKind::Create, &[]),
            call(factory, &[]),
            call(borrower, &[]),
            call(trial.deploy(MEMBER, &forwarder(factory, false)), &[]),
            call(create2, B256::ZERO.as_slice()),
            call(safe_factory, B256::ZERO.as_slice()),
            call(address(STRANGER), &[]),
        ];
        trial.decide(&[
            Decision::Restrict(Right::Deploy, true),
            Decision::Allow(Right::Deploy, address(MEMBER), true),
        ]);
        for way in ways {
            assert!(!creates(trial, STRANGER, way.clone()), "{way:?}");
            assert!(creates(trial, MEMBER, way.clone()), "{way:?}");
        }
        trial.decide(&[Decision::Allow(Right::Deploy, factory, true)]);
        assert!(creates(trial, STRANGER, call(factory, &[])));
        for with_its_code in [borrower, address(STRANGER)] {
            assert!(!creates(trial, STRANGER, call(with_its_code, &[])));
        }
    });
}
