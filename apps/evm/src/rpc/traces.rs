//! `debug_trace…`: executing again, with a tracer.

mod gauge;

use alloy_eips::BlockId;
use alloy_primitives::B256;
use alloy_rpc_types_trace::geth::{
    CallConfig, CallFrame, GethDebugTracingCallOptions, GethDebugTracingOptions, GethTrace,
};
use revm::{
    DatabaseCommit as _,
    context::{TxEnv, result::ResultAndState},
    database::CacheDB,
};
use revm_inspectors::tracing::{DebugInspector, TraceLimits, TracingInspector, TransactionContext};
use serde::Serialize;
use serde_json::value::RawValue;

use self::gauge::Gauge;
use super::{
    Answer, MAX_RESPONSE, answer,
    blocks::{self, SealedHeader},
    calls::Call,
    error::Error,
    params::Params,
    reading::Reading,
};
use crate::{
    rows,
    vm::{Env, StateAt},
};

type State<'a> = CacheDB<StateAt<'a>>;

fn too_large() -> Error {
    let limit = MAX_RESPONSE >> 20;
    Error::limit(format_args!(
        "trace too large: the limit is {limit} MiB; use callTracer, or set limit"
    ))
}

/// Executes a transaction with a tracer, and returns the trace and the changes.
fn trace(
    env: &Env,
    state: &mut State<'_>,
    transaction: &TxEnv,
    place: Option<TransactionContext>,
    options: GethDebugTracingOptions,
) -> Result<(GethTrace, ResultAndState), Error> {
    let mut inspector = DebugInspector::new(options).map_err(Error::params)?;
    if let DebugInspector::Default(_, options) = &inspector {
        let mut gauge = Gauge::new(*options);
        let run = env.inspect(state, transaction.clone(), &mut gauge);
        if run.is_ok() && gauge.words > MAX_RESPONSE / 32 {
            return Err(too_large());
        }
    }
    let limits = TraceLimits::default().set_max_recorded_bytes(Some(MAX_RESPONSE));
    if let Some(recorder) = recorder(&mut inspector)? {
        *recorder = std::mem::take(recorder).with_limits(limits);
    }
    let done = env.inspect(state, transaction.clone(), &mut inspector)?;
    if recorder(&mut inspector)?.is_some_and(|recorder| recorder.limit_exceeded()) {
        return Err(too_large());
    }
    let trace = inspector.get_result(place, transaction, &env.block, &done, state);
    Ok((trace.map_err(Error::failed)?, done))
}

/// Returns what records for a tracer. Refuses the tracers whose memory can't be bounded.
fn recorder(inspector: &mut DebugInspector) -> Result<Option<&mut TracingInspector>, Error> {
    match inspector {
        DebugInspector::Default(recorder, _)
        | DebugInspector::CallTracer(recorder, _)
        | DebugInspector::PreStateTracer(recorder, _)
        | DebugInspector::FlatCallTracer(recorder) => Ok(Some(recorder)),
        DebugInspector::FourByte(_) | DebugInspector::Noop(_) => Ok(None),
        _ => Err(Error::params("unsupported tracer")),
    }
}

/// The trace of one transaction of a block.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Traced {
    tx_hash: B256,
    result: Box<RawValue>,
}

/// Executes a block again, and traces the transaction at `only`, or else all. Gives each trace to
/// `keep`, with the transaction's hash.
fn replay(
    reading: &Reading<'_>,
    header: &SealedHeader,
    only: Option<u64>,
    options: &GethDebugTracingOptions,
    mut keep: impl FnMut(B256, GethTrace) -> Result<(), Error>,
) -> Result<(), Error> {
    let parent = header.number.checked_sub(1).filter(|parent| *parent >= reading.genesis());
    let parent = parent.ok_or_else(|| Error::failed("genesis is not traceable"))?;
    let mut state = CacheDB::new(reading.state(BlockId::number(parent))?.building_on(parent));
    let env = reading.vm.past_env(&state, header);
    let all = (0..).zip(rows::transactions(reading.rows, header.number));
    for (index, executed) in all.take_while(|(index, _)| only.is_none_or(|only| *index <= only)) {
        let transaction = executed.transaction();
        if only.is_some_and(|only| index < only) {
            state.commit(env.execute(&state, transaction.env())?.state);
            continue;
        }
        let place = TransactionContext {
            block_hash: Some(header.hash()),
            tx_index: usize::try_from(index).ok(),
            tx_hash: Some(transaction.hash),
        };
        let (trace, done) =
            trace(&env, &mut state, &transaction.env(), Some(place), options.clone())?;
        state.commit(done.state);
        keep(transaction.hash, trace)?;
    }
    Ok(())
}

fn trace_of(
    reading: &Reading<'_>,
    hash: &B256,
    options: &GethDebugTracingOptions,
) -> Result<GethTrace, Error> {
    let missing = || Error::failed("transaction not found");
    let (header, index, _) = blocks::locate(reading, hash).ok_or_else(missing)?;
    let mut found = None;
    replay(reading, &header, Some(index), options, |_, trace| {
        found = Some(trace);
        Ok(())
    })?;
    found.ok_or_else(missing)
}

/// Returns all calls of a transaction in the order in which they began, each with its depth.
pub(super) fn calls_of(reading: &Reading<'_>, hash: &B256) -> Result<Vec<(u32, CallFrame)>, Error> {
    let options = GethDebugTracingOptions::call_tracer(CallConfig::default());
    let outermost = trace_of(reading, hash, &options)?.try_into_call_frame();
    let mut open = vec![(0, outermost.map_err(Error::internal)?)];
    let mut calls = Vec::new();
    while let Some((depth, mut call)) = open.pop() {
        open.extend(call.calls.drain(..).rev().map(|inner| (depth + 1, inner)));
        calls.push((depth, call));
    }
    Ok(calls)
}

pub(super) fn transaction(reading: &Reading<'_>, params: &Params) -> Answer {
    let options = params.optional(1)?.unwrap_or_default();
    let trace = answer(trace_of(reading, &params.required(0)?, &options)?)?;
    if trace.get().len() > MAX_RESPONSE { Err(too_large()) } else { Ok(trace) }
}

pub(super) fn block(reading: &Reading<'_>, params: &Params) -> Answer {
    let header =
        blocks::named(reading, params)?.ok_or_else(|| Error::failed("header not found"))?;
    let mut traces = Vec::new();
    let mut size = 0;
    replay(reading, &header, None, &params.optional(1)?.unwrap_or_default(), |tx_hash, trace| {
        let result = answer(trace)?;
        size += result.get().len();
        traces.push(Traced { tx_hash, result });
        if size > MAX_RESPONSE { Err(too_large()) } else { Ok(()) }
    })?;
    answer(traces)
}

pub(super) fn call(reading: &Reading<'_>, params: &Params) -> Answer {
    let options: GethDebugTracingCallOptions = params.optional(2)?.unwrap_or_default();
    if options.tx_index.is_some() {
        return Err(Error::params("txIndex is not supported"));
    }
    let mut call = Call::new(reading, params.required(0)?, params.block(1)?)?;
    call.override_state(options.state_overrides.unwrap_or_default())?;
    call.override_block(options.block_overrides.unwrap_or_default())?;
    call.allow_any_sender();
    call.afford();
    let Call { env, mut state, transaction } = call;
    answer(trace(&env, &mut state, &transaction, None, options.tracing_options)?.0)
}
