//! Configuration, inputs and outputs of the balancer.

use std::time::Duration;

use aether_core::{Domain, Hash, PublicKey, Time};

use super::{breaker::BreakerConfig, budget::BudgetConfig};

const KEY: Domain = Domain::new("aether 2026-11 service owner key v1");
const RANK: Domain = Domain::new("aether 2026-11 service owner rank v1");

/// The id of a service instance: a node and an instance number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId {
    /// The node.
    pub peer: PublicKey,
    /// The instance's number on that node.
    pub number: u64,
}

impl InstanceId {
    /// Returns this instance's weight for a key. The instance with the highest weight owns the key
    /// (rendezvous hashing, Thaler and Ravishankar 1998).
    pub fn weight(&self, key: &OwnerKey) -> Hash {
        let mut hasher = RANK.hasher();
        hasher.update(key.0.as_bytes()).update(self.peer.as_bytes());
        hasher.update(&self.number.to_be_bytes()).finish()
    }
}

/// A hashed key that routes a call to the instance owning it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerKey(Hash);

impl OwnerKey {
    /// Hashes `bytes` into a key.
    pub fn new(bytes: &[u8]) -> Self {
        Self(KEY.hash(bytes))
    }
}

/// An instance as the directory lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The instance's id.
    pub instance: InstanceId,
    /// The announced load, in thousandths of the instance's capacity.
    pub load: u32,
    /// Whether the instance is finishing its calls and accepts no new ones.
    pub draining: bool,
}

/// A call's id, chosen by the driver and unique among the calls in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// An attempt's id, chosen by the balancer and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttemptId(pub u64);

/// The instances that a call is addressed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Any one instance.
    Any,
    /// Every instance that isn't draining, with one attempt each.
    Every,
    /// The instance that owns the key, or the next in rank if the owner isn't eligible.
    Owner(OwnerKey),
    /// Only the instance on this node, with a single attempt.
    Peer(PublicKey),
}

impl Target {
    /// Whether the target specifies exact instances. Each of them then gets a single attempt.
    pub(crate) const fn is_fixed(&self) -> bool {
        matches!(self, Self::Every | Self::Peer(_))
    }
}

/// The policy for calling a second instance while the first attempt is still in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hedge {
    /// Never.
    Never,
    /// After a fixed delay.
    After(Duration),
    /// After the 95th percentile of recent latencies, once there are enough samples.
    P95,
}

/// A call to balance.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The call's id.
    pub id: CallId,
    /// The time by which the call ends.
    pub deadline: Time,
    /// Whether the call is safe to execute twice. Only such calls are hedged, or retried after an
    /// attempt that may have started.
    pub idempotent: bool,
    /// The instances to call.
    pub target: Target,
    /// The hedging policy.
    pub hedge: Hedge,
}

/// The result of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The instance replied.
    Ok,
    /// The application returned an error. This counts as a reply, and as a sign of health.
    ApplicationError,
    /// The instance refused the attempt before starting it, and requests a delay.
    Overloaded {
        /// The requested delay.
        retry_after: Duration,
    },
    /// The attempt failed and certainly didn't start: no connection, or refused.
    NotStarted,
    /// The attempt failed and may have started: the connection broke, the handler panicked, or it
    /// timed out.
    Failed,
}

impl Ended {
    /// Whether the handler may have run.
    pub(super) fn may_have_started(self) -> bool {
        match self {
            Self::Ok | Self::ApplicationError | Self::Failed => true,
            Self::Overloaded { .. } | Self::NotStarted => false,
        }
    }
}

/// The result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The result of an attempt: the one that got a reply, or else the last.
    Attempted {
        /// The attempt.
        attempt: AttemptId,
        /// The attempt's result.
        ended: Ended,
    },
    /// Every instance has answered or failed; see the [`Output::Answer`]s.
    Completed,
    /// The deadline passed. Unfinished attempts were cancelled, but may have been executed.
    DeadlineExceeded,
    /// The caller cancelled the call.
    Cancelled,
    /// Not sent, or not retried: no known instance accepts calls.
    NoInstance,
    /// Not sent, or not retried: all usable instances are overloaded. For a queued call, they
    /// remained so until the deadline.
    Overloaded {
        /// The time until the first overloaded instance may be called again.
        retry_after: Duration,
    },
    /// Not sent, or not retried: all instances failed recently, and another call is already probing
    /// one.
    Unavailable {
        /// The maximum time until the next probe.
        retry_after: Duration,
    },
    /// Not sent: too many calls are in flight.
    Busy,
}

/// An input to the balancer.
#[derive(Clone, Debug)]
pub enum Input {
    /// The complete current list of instances.
    Instances(Vec<Listed>),
    /// A call that fails if all instances are overloaded.
    Call(Call),
    /// A call that is queued while all instances are overloaded, unless it targets a specific node
    /// or every instance.
    Patient(Call),
    /// An attempt has ended without being cancelled.
    Ended {
        /// The attempt.
        attempt: AttemptId,
        /// The attempt's result.
        ended: Ended,
    },
    /// The caller no longer wants the reply.
    Cancel(CallId),
    /// The time allowed for a call to start has elapsed. The call may no longer be queued, even
    /// though its deadline hasn't passed.
    BeginNow(CallId),
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of a balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send the call to this instance, then report [`Input::Ended`] unless cancelled first.
    Attempt {
        /// The call.
        call: CallId,
        /// The attempt's id.
        attempt: AttemptId,
        /// The instance to call.
        instance: InstanceId,
        /// The time until the call's deadline, which is sent with the request.
        time_left: Duration,
    },
    /// Cancel this attempt: notify the instance, and drop any late reply.
    Cancel {
        /// The attempt.
        attempt: AttemptId,
    },
    /// One instance's result in a call to every instance. Pass it to the caller.
    Answer {
        /// The call.
        call: CallId,
        /// The attempt.
        attempt: AttemptId,
        /// The instance.
        instance: InstanceId,
        /// The attempt's result.
        ended: Ended,
    },
    /// The call has ended, with no attempt in flight. Notify the caller.
    Done {
        /// The call.
        call: CallId,
        /// The call's result.
        outcome: Outcome,
    },
    /// Record a decision in the metrics and in the call's span.
    Decision(Decision),
}

/// The reason an instance was picked for an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Why")]
pub enum PickReason {
    /// The instance is the cheaper of two random choices, or the only one.
    Cheaper,
    /// The attempt tests whether the instance has recovered.
    Probe,
    /// The instance owns the key.
    Owner,
    /// The call goes to every instance.
    Every,
    /// The caller specified the node.
    Named,
}

/// A balancer decision, reported for metrics and spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// An instance was picked; the attempt follows.
    Picked {
        /// The call.
        call: CallId,
        /// The attempt.
        attempt: AttemptId,
        /// The instance.
        instance: InstanceId,
        /// The reason for the choice.
        why: PickReason,
    },
    /// Another attempt will follow.
    Retried {
        /// The call.
        call: CallId,
        /// The attempt that failed.
        attempt: AttemptId,
        /// The delay before the retry.
        wait: Duration,
    },
    /// A second attempt follows while the first is in flight.
    Hedged {
        /// The call.
        call: CallId,
    },
    /// The budget doesn't allow a retry or hedge of this call.
    BudgetEmpty {
        /// The call.
        call: CallId,
    },
    /// An instance failed too often and gets no calls for a while.
    BreakerOpened {
        /// The instance.
        instance: InstanceId,
        /// The time for which the breaker stays open.
        length: Duration,
    },
    /// An attempt probes whether an instance has recovered.
    BreakerHalfOpened {
        /// The instance.
        instance: InstanceId,
    },
    /// An instance has recovered.
    BreakerClosed {
        /// The instance.
        instance: InstanceId,
    },
    /// More instances are listed than can be tracked.
    InstancesLeftOut {
        /// The number of instances omitted.
        count: usize,
    },
}

/// Configuration of a balancer.
#[derive(Clone, Debug)]
pub struct Config {
    /// The time constant with which a latency estimate decays towards lower samples. Larger values
    /// remember a slow reply for longer.
    pub decay: Duration,
    /// The fraction by which an idle instance's latency estimate drops each time a cheaper instance
    /// is chosen over it. With 0.02, an instance that is ten times slower is tried once in 115
    /// choices.
    pub forgiveness: f64,
    /// Maximum number of retries per call.
    pub max_retries: u32,
    /// Maximum delay before the first retry. Doubles with each further retry.
    pub backoff: Duration,
    /// Maximum delay before any retry.
    pub max_backoff: Duration,
    /// The cap on the delay that an overloaded instance may request.
    pub max_retry_after: Duration,
    /// The budget for retries and hedges.
    pub budget: BudgetConfig,
    /// The circuit breaker settings.
    pub breaker: BreakerConfig,
    /// Minimum delay before an idempotent probe is hedged on another instance.
    pub probe_patience: Duration,
    /// Number of latency samples required before [`Hedge::P95`] takes effect.
    pub min_samples: usize,
    /// Maximum number of latency samples retained for the percentile.
    pub max_samples: usize,
    /// Maximum number of calls in flight. A call to every instance counts once per instance.
    pub max_calls: usize,
    /// Maximum number of instances tracked; at most `max_calls`.
    pub max_instances: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            decay: Duration::from_secs(10),
            forgiveness: 0.02,
            max_retries: 3,
            backoff: Duration::from_millis(25),
            max_backoff: Duration::from_secs(1),
            max_retry_after: Duration::from_secs(60),
            budget: BudgetConfig::default(),
            breaker: BreakerConfig::default(),
            probe_patience: Duration::from_millis(500),
            min_samples: 20,
            max_samples: 256,
            max_calls: 4096,
            max_instances: 1024,
        }
    }
}
