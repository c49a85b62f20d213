//! Fees and limits, and the governor's way to set them.

use super::*;

#[test]
fn the_contract_takes_exactly_what_a_vote_may_decide() {
    run(&config(2), |trial| {
        let gas = [999_999, 1_000_000, GWEI, GWEI + 1];
        for (setter, getter, decision, values) in [
            ("GasPrice", "gasPrice()", Decision::GasPrice as fn(u64) -> Decision, [0, 1, GWEI, 7]),
            ("GasLimit", "gasLimit()", Decision::GasLimit, gas),
            ("TransactionGas", "transactionGas()", Decision::TransactionGas, gas),
            (
                "ContractSize",
                "contractSize()",
                Decision::ContractSize,
                [1023, 1024, 131_072, 131_073],
            ),
        ] {
            for value in values {
                let mut expected = trial.settings();
                let set = govern(&format!("set{setter}(uint256)"), &[U256::from(value)]);
                assert!(!trial.send(STRANGER, set.clone()).unwrap().success);
                let is_valid = decision(value).check().is_ok();
                assert_eq!(trial.send(GOVERNOR, set).unwrap().success, is_valid);
                if is_valid {
                    expected = expected.with(decision(value));
                    assert_eq!(trial.ask(getter, &[]), U256::from(value));
                }
                assert_eq!(trial.settings(), expected, "{setter} {value}");
            }
        }
        let poor = word_of(Some(address(POOR)));
        trial.send(GOVERNOR, govern("setFeeRecipient(address)", &[poor])).unwrap();
        for (restrict, allow, may) in [
            ("restrictSenders(bool)", "allowSender(address,bool)", "maySend(address)"),
            ("restrictDeployers(bool)", "allowDeployer(address,bool)", "mayDeploy(address)"),
        ] {
            assert_eq!(trial.ask(may, &[poor]), U256::ONE);
            trial.send(GOVERNOR, govern(restrict, &[U256::ONE])).unwrap();
            assert_eq!(trial.ask(may, &[poor]), U256::ZERO);
            trial.send(GOVERNOR, govern(allow, &[poor, U256::ONE])).unwrap();
            assert_eq!(trial.ask(may, &[poor]), U256::ONE);
        }
        assert_eq!(trial.ask("feeRecipient()", &[]), poor);
    });
}

#[test]
fn a_contract_can_govern_but_none_can_pretend_to() {
    run(&config(2), |trial| {
        let mint = govern("mint(address,uint256)", &[word_of(Some(address(POOR))), U256::ONE]);
        let forward = lists::forwarder(GOVERNANCE, false);
        // Makes its caller the governor in its own storage, and borrows the contract's code.
        let pretend = [&hex!("33 5f 55")[..], &lists::forwarder(GOVERNANCE, true)].concat();
        let revert = [&forward[..], &hex!("5f5f fd")].concat();
        for (code, logs, minted) in [(pretend, 1, 0), (revert, 0, 0), (forward, 1, 1)] {
            let contract = trial.deploy(MEMBER, &code);
            trial.decide(&[Decision::Governor(Some(contract))]);
            assert_eq!(trial.send(MEMBER, call(contract, &mint.input)).unwrap().logs.len(), logs);
            assert_eq!(trial.account(address(POOR)).balance, U256::from(minted));
        }
    });
}

#[test]
fn the_recipient_gets_all_that_senders_pay() {
    run(&config(2), |trial| {
        trial.decide(&[Decision::FeeRecipient(Some(address(POOR))), Decision::GasPrice(5)]);
        let latest = rows::header(&*trial.state, trial.head().number).unwrap();
        assert_eq!(latest.base_fee_per_gas, Some(5), "clients read the price here");
        trial.send(MEMBER, TxEip1559 { max_priority_fee_per_gas: 2, ..ping() }).unwrap();
        assert_eq!(trial.account(address(POOR)).balance, U256::from(7 * 21_000));
        assert_eq!(trial.account(address(MEMBER)).balance, U256::from(GWEI * GWEI - 7 * 21_000));
        assert_refused(trial.send(MEMBER, TxEip1559 { max_fee_per_gas: 4, ..ping() }), "base fee");
    });
}

#[test]
fn free_gas_is_free_whatever_is_offered() {
    run(&config(2), |trial| {
        assert_refused(trial.send(POOR, ping()), "insufficient funds");
        trial.decide(&[Decision::GasPrice(0)]);
        for max_fee_per_gas in [0, 1, u128::MAX] {
            for max_priority_fee_per_gas in [0, 1, u128::MAX] {
                let offer = TxEip1559 { max_fee_per_gas, max_priority_fee_per_gas, ..ping() };
                trial.send(POOR, offer.clone()).unwrap();
                trial.send(MEMBER, offer).unwrap();
            }
        }
        assert_eq!(trial.account(address(MEMBER)).balance, U256::from(GWEI * GWEI));
        assert_refused(trial.send(POOR, TxEip1559 { value: U256::ONE, ..ping() }), "insufficient");
    });
}

#[test]
fn limits_can_be_raised() {
    run(&config(2), |trial| {
        // Returns 32 KiB of zeros as the code.
        let large = call(TxKind::Create, &hex!("618000 5f f3"));
        let with = |gas_limit| TxEip1559 { gas_limit, ..large.clone() };
        assert_refused(trial.send(MEMBER, with(40_000_000)), "gas limit too high");
        trial.decide(&[Decision::TransactionGas(40_000_000)]);
        assert_refused(trial.send(MEMBER, with(40_000_000)), "exceeds block gas limit");
        trial.decide(&[Decision::GasLimit(40_000_000)]);
        assert!(!trial.send(MEMBER, with(40_000_000)).unwrap().success);
        trial.decide(&[Decision::ContractSize(32 << 10)]);
        assert!(trial.send(MEMBER, with(40_000_000)).unwrap().success);
    });
}

#[test]
fn a_block_fills_by_gas_used_until_a_transaction_overflows_it() {
    run(&config(2), |trial| {
        let burner = trial.deploy(MEMBER, &[0xfe]);
        trial.decide(&[Decision::GasLimit(1_000_000)]);
        let commands = [(0, address(9)), (1, address(9)), (2, burner), (2, address(9))];
        let commands = commands.map(|(nonce, to)| {
            let generous = TxEip1559 { nonce, gas_limit: 1_000_000, ..call(to, &[]) };
            Command::Transaction(trial.sign(MEMBER, generous))
        });
        let expected = [Ok(()), Ok(()), Err(Refusal::BlockFull), Err(Refusal::BlockFull)];
        assert_eq!(trial.block(commands), expected);
    });
}
