//! Making a transaction of a client's request.

use alloy_consensus::TypedTransaction;
use alloy_rpc_types_eth::TransactionRequest;

use super::error::Error;

/// Refuses a request that contradicts itself or the chain.
pub(super) fn check(request: &TransactionRequest, chain: u64) -> Result<(), Error> {
    let has_caps = request.max_fee_per_gas.or(request.max_priority_fee_per_gas).is_some();
    if request.gas_price.is_some() && has_caps {
        return Err(Error::failed(
            "both gasPrice and (maxFeePerGas or maxPriorityFeePerGas) specified",
        ));
    }
    if let Some(have) = request.chain_id.filter(|id| *id != chain) {
        return Err(Error::failed(format_args!(
            "chainId does not match node's (have={have}, want={chain})"
        )));
    }
    if request.blob_versioned_hashes.as_ref().is_some_and(|hashes| !hashes.is_empty()) {
        return Err(Error::failed("transaction type not supported"));
    }
    request.input.unique_input().map(drop).map_err(Error::params)
}

/// Returns the transaction of a request that has a nonce and gas. Fees that it lacks are zero.
pub(super) fn build(request: TransactionRequest, chain: u64) -> Result<TypedTransaction, Error> {
    check(&request, chain)?;
    let complete = TransactionRequest {
        chain_id: Some(chain),
        to: Some(request.to.unwrap_or_default()),
        max_fee_per_gas: request.max_fee_per_gas.or(request.gas_price).or(Some(0)),
        max_priority_fee_per_gas: request
            .max_priority_fee_per_gas
            .or(request.gas_price)
            .or(Some(0)),
        authorization_list: request.authorization_list.filter(|list| !list.is_empty()),
        blob_versioned_hashes: None,
        max_fee_per_blob_gas: None,
        sidecar: None,
        ..request
    };
    complete.build_consensus_tx().map_err(|refused| Error::params(refused.error))
}
