//! Measuring an opcode trace before it is recorded. Each step repeats the stack, and maybe the
//! memory and the storage, so a short transaction can have a trace of gigabytes.

use std::collections::BTreeSet;

use alloy_primitives::{Address, U256};
use alloy_rpc_types_trace::geth::GethDefaultTracingOptions;
use revm::{
    Inspector,
    bytecode::opcode::{SLOAD, SSTORE},
    interpreter::{Interpreter, interpreter_types::Jumps as _},
};

/// The size of a step without its stack, memory and storage, in words of 32 bytes.
const STEP_WORDS: usize = 8;

pub(super) struct Gauge {
    options: GethDefaultTracingOptions,
    steps: u64,
    slots: BTreeSet<(Address, U256)>,
    /// The size of the trace so far, in words of 32 bytes.
    pub(super) words: usize,
}

impl Gauge {
    pub(super) const fn new(options: GethDefaultTracingOptions) -> Self {
        Self { options, steps: 0, slots: BTreeSet::new(), words: 0 }
    }
}

impl<Context> Inspector<Context> for Gauge {
    fn step(&mut self, interpreter: &mut Interpreter, _: &mut Context) {
        self.steps += 1;
        if self.options.limit.is_some_and(|limit| limit > 0 && self.steps > limit) {
            return;
        }
        self.words += STEP_WORDS;
        if self.options.is_stack_enabled() {
            self.words += interpreter.stack.len();
        }
        if self.options.is_memory_enabled() {
            self.words += interpreter.memory.len() / 32;
        }
        if self.options.is_return_data_enabled() {
            self.words += interpreter.return_data.0.len() / 32;
        }
        if self.options.is_storage_enabled()
            && matches!(interpreter.bytecode.opcode(), SLOAD | SSTORE)
        {
            let slot = interpreter.stack.peek(0).unwrap_or_default();
            self.slots.insert((interpreter.input.target_address, slot));
            self.words += 2 * self.slots.len();
        }
    }
}
