//! The table of all methods, which says when each passes the [barrier](super::barrier).

use self::When::{Always, ForBlock, ForNonce, ForRange, IfMissing, Itself, Never};
use super::{Cost, Read, blocks, calls, fees, otterscan, reading, simulate, traces};

/// When a method passes the barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    /// Its answer doesn't depend on the chain's blocks.
    Never,
    Always,
    /// Only before it answers `null` or fails, since what it finds never changes.
    IfMissing,
    /// Unless the parameter at this position is the number or hash of a block that the member has.
    ForBlock(usize),
    /// Unless its filter names only such blocks.
    ForRange,
    /// As `ForBlock(1)`, but as `Itself` for `pending`.
    ForNonce,
    /// After it has looked at the member's health, or into the mempools, which a transaction
    /// leaves when it enters a block.
    Itself,
}

pub(super) struct Method {
    pub(super) name: &'static str,
    pub(super) barrier: When,
    /// Its function, if it only reads one snapshot.
    pub(super) read: Option<(Read, Cost)>,
}

const fn light(name: &'static str, barrier: When, read: Read) -> Method {
    Method { name, barrier, read: Some((read, Cost::Light)) }
}

const fn heavy(name: &'static str, barrier: When, read: Read) -> Method {
    Method { name, barrier, read: Some((read, Cost::Heavy)) }
}

const fn other(name: &'static str, barrier: When) -> Method {
    Method { name, barrier, read: None }
}

const METHODS: &[Method] = &[
    other("eth_chainId", Never),
    other("net_version", Never),
    other("net_listening", Never),
    other("net_peerCount", Never),
    other("web3_clientVersion", Never),
    other("web3_sha3", Never),
    other("ots_getApiLevel", Never),
    other("eth_accounts", Never),
    other("eth_maxPriorityFeePerGas", Never),
    other("eth_blobBaseFee", Never),
    other("eth_getUncleByBlockHashAndIndex", Never),
    other("eth_getUncleByBlockNumberAndIndex", Never),
    other("eth_unsubscribe", Never),
    other("eth_syncing", Itself),
    other("eth_sendRawTransaction", Itself),
    other("eth_sendRawTransactionSync", Itself),
    other("eth_getTransactionByHash", Itself),
    other("eth_blockNumber", Always),
    other("eth_gasPrice", Always),
    other("txpool_status", Always),
    other("txpool_content", Always),
    other("eth_newFilter", Always),
    other("eth_newBlockFilter", Always),
    other("eth_newPendingTransactionFilter", Always),
    other("eth_getFilterChanges", Always),
    other("eth_getFilterLogs", Always),
    other("eth_uninstallFilter", Always),
    other("eth_subscribe", Always),
    other("eth_getLogs", ForRange),
    other("eth_getTransactionCount", ForNonce),
    other("eth_estimateGas", ForBlock(1)),
    light("eth_getBalance", ForBlock(1), reading::balance),
    light("eth_getCode", ForBlock(1), reading::code),
    light("eth_getStorageAt", ForBlock(2), reading::storage),
    light("eth_getBlockByNumber", ForBlock(0), blocks::block),
    light("eth_getBlockByHash", ForBlock(0), blocks::block),
    light("eth_getBlockReceipts", ForBlock(0), blocks::receipts),
    light("eth_getBlockTransactionCountByNumber", ForBlock(0), blocks::transaction_count),
    light("eth_getBlockTransactionCountByHash", ForBlock(0), blocks::transaction_count),
    light("eth_getTransactionByBlockNumberAndIndex", ForBlock(0), blocks::transaction_at),
    light("eth_getTransactionByBlockHashAndIndex", ForBlock(0), blocks::transaction_at),
    light("eth_getUncleCountByBlockNumber", ForBlock(0), blocks::uncle_count),
    light("eth_getUncleCountByBlockHash", ForBlock(0), blocks::uncle_count),
    light("eth_getTransactionReceipt", IfMissing, blocks::receipt),
    heavy("eth_feeHistory", ForBlock(1), fees::history),
    heavy("eth_call", ForBlock(1), calls::call),
    heavy("eth_simulateV1", ForBlock(1), simulate::simulate),
    heavy("eth_createAccessList", ForBlock(1), calls::access_list),
    heavy("debug_traceTransaction", IfMissing, traces::transaction),
    heavy("debug_traceBlockByNumber", ForBlock(0), traces::block),
    heavy("debug_traceBlockByHash", ForBlock(0), traces::block),
    heavy("debug_traceCall", ForBlock(1), traces::call),
    light("erigon_getHeaderByNumber", ForBlock(0), otterscan::header),
    light("ots_hasCode", ForBlock(1), otterscan::has_code),
    light("ots_getBlockDetails", ForBlock(0), otterscan::block),
    light("ots_getBlockDetailsByHash", ForBlock(0), otterscan::block),
    light("ots_getBlockTransactions", ForBlock(0), otterscan::block_transactions),
    light("ots_getTransactionBySenderAndNonce", IfMissing, otterscan::by_nonce),
    heavy("ots_searchTransactionsBefore", Always, otterscan::search_before),
    heavy("ots_searchTransactionsAfter", Always, otterscan::search_after),
    heavy("ots_getContractCreator", Always, otterscan::creator),
    heavy("ots_getInternalOperations", IfMissing, otterscan::operations),
    heavy("ots_getTransactionError", IfMissing, otterscan::revert_data),
    heavy("ots_traceTransaction", IfMissing, otterscan::trace),
];

pub(super) fn find(name: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.name == name)
}

#[cfg(test)]
mod tests;
