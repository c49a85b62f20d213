//! Size limits of keys and requests.

/// The maximum length of a key, in bytes.
pub const MAX_KEY: usize = 32 << 10;
/// The maximum size of a request in bytes, as in etcd.
pub const MAX_REQUEST: usize = 3 << 19;
/// The maximum number of comparisons in a transaction, and of operations per branch, as in etcd.
/// The limit for a nested transaction is reduced by the count in its parent.
pub const MAX_OPS: usize = 128;
