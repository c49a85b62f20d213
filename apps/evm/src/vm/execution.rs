//! Running a transaction under a block's settings. Blocks, calls and traces all come through here.

use std::convert::Infallible;

use alloy_primitives::{Address, Bytes, TxKind, U256};
use revm::{
    ExecuteEvm as _, InspectEvm as _, Inspector,
    bytecode::opcode::{CREATE, CREATE2},
    context::{
        BlockEnv, CfgEnv, Evm, FrameStack, TxEnv,
        result::{EVMError, ResultAndState},
    },
    context_interface::transaction::AuthorizationTr as _,
    database::WrapDatabaseRef,
    handler::{
        EthPrecompiles, MainnetContext, MainnetEvm,
        instructions::EthInstructions,
        validation::{validate_initial_tx_gas, validate_tx_env},
    },
    interpreter::{
        Instruction, InstructionContext, InstructionResult, InterpreterAction,
        instructions::contract, interpreter::EthInterpreter, interpreter_types::LoopControl as _,
    },
};

use super::SPEC;
use crate::{
    contracts::GOVERNANCE,
    decision::Right,
    refusal::Refusal,
    settings::{self, Database, Settings, is_listed},
};

/// The selector of Solidity's `Error(string)`.
const ERROR_SELECTOR: [u8; 4] = [0x08, 0xc3, 0x79, 0xa0];

/// What a refused creation pays for reading the list: two cold slots.
const REFUSED_CREATION_GAS: u64 = 4200;

pub(crate) type Context<'a> = MainnetContext<WrapDatabaseRef<Database<'a>>>;

/// All that a transaction's result depends on, besides the state.
#[derive(Clone, Debug)]
pub(crate) struct Env {
    pub(crate) cfg: CfgEnv,
    pub(crate) block: BlockEnv,
    pub(crate) settings: Settings,
}

impl Env {
    /// Executes a transaction, and returns its changes without applying them.
    pub(crate) fn execute(
        &self,
        state: Database<'_>,
        transaction: TxEnv,
    ) -> Result<ResultAndState, Refusal> {
        let transaction = self.accept(state, transaction)?;
        self.evm(state, ()).transact(transaction).map_err(refusal)
    }

    /// Like [`execute`](Self::execute), with an inspector.
    pub(crate) fn inspect<'a>(
        &self,
        state: Database<'a>,
        transaction: TxEnv,
        inspector: impl Inspector<Context<'a>>,
    ) -> Result<ResultAndState, Refusal> {
        let transaction = self.accept(state, transaction)?;
        self.evm(state, inspector).inspect_tx(transaction).map_err(refusal)
    }

    /// Checks all of a transaction that doesn't depend on its sender's account.
    pub(super) fn validate(&self, state: Database<'_>, transaction: TxEnv) -> Result<(), Refusal> {
        let transaction = self.accept(state, transaction)?;
        let most = self.settings.transaction_gas;
        validate_initial_tx_gas(&transaction, SPEC, false, false, most, None)?;
        Ok(validate_tx_env(self.context(state).with_tx(transaction), SPEC)?)
    }

    /// Checks a transaction against the lists, and drops its fees if gas is free.
    fn accept(&self, state: Database<'_>, mut transaction: TxEnv) -> Result<TxEnv, Refusal> {
        if self.settings.restricts_senders {
            check_senders(state, &transaction)?;
        }
        if self.settings.restricts_deployers
            && transaction.kind.is_create()
            && !is_listed(state, Right::Deploy, transaction.caller)
        {
            return Err(not_allowed(transaction.caller, "deploy"));
        }
        if self.settings.is_free() && self.block.basefee == 0 {
            transaction.gas_price = 0;
            transaction.gas_priority_fee = transaction.gas_priority_fee.and(Some(0));
        }
        Ok(transaction)
    }

    fn context<'a>(&self, state: Database<'a>) -> Context<'a> {
        let mut context = MainnetContext::new(WrapDatabaseRef(state), SPEC);
        context.cfg.clone_from(&self.cfg);
        context.block.clone_from(&self.block);
        context
    }

    fn evm<'a, I>(&self, state: Database<'a>, inspector: I) -> MainnetEvm<Context<'a>, I> {
        let mut instruction = EthInstructions::new_mainnet_with_spec(SPEC);
        if self.settings.restricts_deployers {
            // Both instructions charge their gas themselves.
            instruction.insert_instruction(CREATE, Instruction::new(create::<false>), 0);
            instruction.insert_instruction(CREATE2, Instruction::new(create::<true>), 0);
        }
        // `build_mainnet` would allocate eight frames, which costs more than executing a transfer.
        Evm {
            ctx: self.context(state),
            inspector,
            instruction,
            precompiles: EthPrecompiles::new(SPEC),
            frame_stack: FrameStack::new(),
        }
    }
}

/// Checks the sender, and the accounts that the transaction would let others act for.
fn check_senders(state: Database<'_>, transaction: &TxEnv) -> Result<(), Refusal> {
    let sender = transaction.caller;
    let is_governing =
        transaction.kind == TxKind::Call(GOVERNANCE) && settings::governor(state) == Some(sender);
    // Anyone may end a delegation.
    let delegations = transaction.authorization_list.iter().filter(|one| !one.address().is_zero());
    let authorities = delegations.filter_map(|one| one.authority());
    let mut accounts = (!is_governing).then_some(sender).into_iter().chain(authorities);
    let unlisted = accounts.find(|account| !is_listed(state, Right::Send, *account));
    unlisted.map_or(Ok(()), |account| Err(not_allowed(account, "send")))
}

fn not_allowed(account: Address, action: &str) -> Refusal {
    Refusal::Invalid(format!(
        "{account} is not allowed to {action}: the validators or the governor can allow it"
    ))
}

/// `CREATE` or `CREATE2`, which reverts unless the sender or the creating contract may deploy.
fn create<const IS_CREATE2: bool>(
    context: InstructionContext<'_, Context<'_>, EthInterpreter>,
) -> Result<(), InstructionResult> {
    let state = context.host.journaled_state.database.0;
    let sender = context.host.tx.caller;
    let creator = context.interpreter.input.target_address;
    if is_listed(state, Right::Deploy, sender) || is_listed(state, Right::Deploy, creator) {
        return contract::create::<IS_CREATE2, _, _>(context);
    }
    let interpreter = context.interpreter;
    if !interpreter.gas.record_regular_cost(REFUSED_CREATION_GAS) {
        return Err(InstructionResult::OutOfGas);
    }
    // Contracts can read this text, so it is part of the rules.
    let reason = solidity_error("sender is not allowed to deploy");
    let action = InterpreterAction::new_return(InstructionResult::Revert, reason, interpreter.gas);
    interpreter.bytecode.set_action(action);
    Err(InstructionResult::Revert)
}

fn solidity_error(reason: &str) -> Bytes {
    let mut bytes = ERROR_SELECTOR.to_vec();
    bytes.extend(U256::from(32).to_be_bytes::<32>());
    bytes.extend(U256::from(reason.len()).to_be_bytes::<32>());
    let end = bytes.len() + reason.len().next_multiple_of(32);
    bytes.extend(reason.as_bytes());
    bytes.resize(end, 0);
    bytes.into()
}

fn refusal(error: EVMError<Infallible>) -> Refusal {
    match error {
        EVMError::Transaction(invalid) => invalid.into(),
        other => Refusal::invalid(other),
    }
}
