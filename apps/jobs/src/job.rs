//! A job's description, and its signed form.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use aether_core::{Domain, SecretKey};
use minicbor::{Decode, Encode};

use crate::{
    error::{Error, require},
    ids::{Blob, JobId, Key, NodeId, decode, encode},
    permission::Signed,
    program::{
        Program,
        query::{decode_tagged, encode_tagged},
    },
};

/// The maximum number of splits in a job.
pub const MAX_SPLITS: usize = 8192;
/// The maximum number of nodes that take part in a job.
pub(crate) const MAX_NODES: usize = 1024;
const MAX_FILES: usize = 256;
const MAX_PROGRAM_BYTES: usize = 64 << 10;
const DAY: Duration = Duration::from_secs(24 * 3600);
/// The maximum of each of a job's durations.
const MAX_DURATION: Duration = DAY.saturating_mul(30);

const JOB: Domain = Domain::new("aether 2026-12 job v1");
const CONSENT: Domain = Domain::new("aether 2026-12 consent to end a job v1");

/// What to compute, from which data, and how far to trust the workers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Job {
    /// The map and the reduce.
    #[cbor(n(0), encode_with = "encode_tagged", decode_with = "decode_tagged")]
    pub program: Program,
    /// The data.
    #[n(1)] pub input: Input,
    /// [Staged](crate::Jobs::stage) files that each command finds in its folder, by name.
    #[n(2)] pub files: BTreeMap<String, Blob>,
    /// A label for listings, of at most 256 bytes.
    #[n(3)] pub name: String,
    /// The only nodes that may work on the job. If empty, all that allow the key.
    #[n(4)] pub nodes: BTreeSet<NodeId>,
    /// The number of nodes that must report the same output for each task. Default: 1.
    #[n(5)] pub agree: u8,
    /// The percentage of tasks that another node repeats. Default: 0.
    #[n(6)] pub check_percent: u8,
    /// Whether to finish without the shared files of absent nodes, rather than fail.
    #[n(7)] pub is_partial: bool,
    /// How long to wait for a node that the job can't do without. Default: one minute.
    #[n(8)] pub wait: Duration,
    /// How long the signature is valid. The job fails if it takes longer. Default: one day.
    #[n(9)] pub timeout: Duration,
    /// How long the result is kept. Default: one day.
    #[n(10)] pub keep: Duration,
}

/// A job's data.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Input {
    /// Packed splits that were [staged](crate::Jobs::stage) on the node that submits the job.
    #[n(0)] Staged(#[n(0)] Vec<Blob>),
    /// Files in the folders that nodes share under one name: `NAME`, or `NAME/GLOB`.
    #[n(1)] Shared(#[n(0)] String),
}

impl Input {
    /// Returns the name of the shared folder and the pattern below it, which may be empty.
    pub(crate) fn share(&self) -> Option<(&str, &str)> {
        let Self::Shared(pattern) = self else { return None };
        Some(pattern.split_once('/').unwrap_or((pattern, "")))
    }

    pub(crate) fn staged(&self) -> &[Blob] {
        if let Self::Staged(splits) = self { splits } else { &[] }
    }
}

impl Job {
    /// Returns a job with default settings.
    pub const fn new(program: Program, input: Input) -> Self {
        Self {
            program,
            input,
            files: BTreeMap::new(),
            name: String::new(),
            nodes: BTreeSet::new(),
            agree: 1,
            check_percent: 0,
            is_partial: false,
            wait: Duration::from_secs(60),
            timeout: DAY,
            keep: DAY,
        }
    }

    /// Whether a node may work on the job.
    pub(crate) fn includes(&self, node: &NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains(node)
    }

    /// Returns the staged files and splits.
    pub(crate) fn staged(&self) -> impl Iterator<Item = Blob> {
        self.files.values().chain(self.input.staged()).copied()
    }

    pub(crate) const fn is_verified(&self) -> bool {
        self.agree > 1 || self.check_percent > 0
    }

    /// Checks the settings and the limits.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn check(&self) -> Result<(), Error> {
        self.program.check()?;
        for (what, count, limit) in [
            ("splits (raise --split-size)", self.input.staged().len(), MAX_SPLITS),
            ("files given by --with", self.files.len(), MAX_FILES),
            ("nodes", self.nodes.len(), MAX_NODES),
            ("bytes in the name", self.name.len(), 256),
            ("bytes of commands (use --with)", encode(&self.program).len(), MAX_PROGRAM_BYTES),
        ] {
            require(count <= limit, || format!("too many {what}: {count}, the limit is {limit}"))?;
        }
        for (flag, time) in [("wait", self.wait), ("timeout", self.timeout), ("keep", self.keep)] {
            require((Duration::from_secs(1)..=MAX_DURATION).contains(&time), || {
                format!("invalid --{flag} {}: use 1s to 30days", humantime::format_duration(time))
            })?;
        }
        for name in self.files.keys() {
            require(
                Path::new(name).file_name() == Some(name.as_ref()) && name.len() < 256,
                || format!("invalid file name {name:?}: use up to 255 bytes, without folders"),
            )?;
        }
        require(self.agree > 0, || "invalid --agree 0: use at least 1".into())?;
        require(self.check_percent <= 100, || {
            format!("invalid --check {}%: use at most 100%", self.check_percent)
        })?;
        require(self.agree == 1 || self.check_percent == 0, || {
            "--agree repeats every task already: leave out --check".into()
        })?;
        require(!self.program.query.is_by_node || self.input.share().is_some(), || {
            "--by-node needs --on: only shared files belong to a node".into()
        })?;
        let Some((share, pattern)) = self.input.share() else { return Ok(()) };
        require(!self.is_verified(), || {
            "shared files can't be verified, since only one node has each: leave out --agree and \
             --check, or give the files as local input"
                .into()
        })?;
        require(!share.contains('\\'), || {
            format!("invalid name of a shared folder \"{share}\": write / between folders, not \\")
        })?;
        let is_below = !share.is_empty() && pattern.split('/').all(|part| part != "..");
        let is_short = share.len() + pattern.len() < 1024;
        require(is_below && is_short && glob::Pattern::new(pattern).is_ok(), || {
            format!(
                "invalid pattern \"{share}/{pattern}\": expected the name of a shared folder and \
                 a glob below it, such as logs/*.gz"
            )
        })
    }

    /// Signs the job with a person's key. The signature holds only for this draft's id and
    /// coordinators, and until the job's timeout.
    pub fn sign(self, draft: &Draft, key: &SecretKey) -> SignedJob {
        self.sign_at(aether_mesh::Clock::wall_millis(), draft, key)
    }

    pub(crate) fn sign_at(self, now: u64, draft: &Draft, key: &SecretKey) -> SignedJob {
        let expires = now.saturating_add(millis(self.timeout));
        let terms = Terms { draft: draft.clone(), expires, job: self };
        SignedJob(Signed::new(JOB, &terms, key))
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// A job that is being prepared: what its signature covers besides the [`Job`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Draft {
    /// The job's id.
    #[n(0)] pub id: JobId,
    /// The members of the broker. Workers take the job's tasks from no other node.
    #[n(1)] pub coordinators: BTreeSet<NodeId>,
}

impl Draft {
    /// Puts together a draft that [`Jobs::prepare`](crate::Jobs::prepare) returned elsewhere.
    pub const fn new(id: JobId, coordinators: BTreeSet<NodeId>) -> Self {
        Self { id, coordinators }
    }
}

/// All that a job's signature covers.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Terms {
    #[n(0)] pub(crate) draft: Draft,
    /// When the signature expires, in milliseconds since 1970.
    #[n(1)] pub(crate) expires: u64,
    #[n(2)] pub(crate) job: Job,
}

/// A job with a person's signature, which each worker checks.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct SignedJob(#[n(0)] Signed);

impl SignedJob {
    pub(crate) const fn key(&self) -> Key {
        self.0.key
    }

    /// Verifies the signature and the job's settings.
    pub(crate) fn open(&self) -> Result<Terms, Error> {
        let terms: Terms = self.0.open(JOB)?;
        terms.job.check()?;
        Ok(terms)
    }
}

/// The signed consent of a job's owner to cancel the job or delete its result.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Consent(#[n(0)] Signed);

impl Consent {
    /// Signs the consent for one job.
    pub fn new(job: JobId, key: &SecretKey) -> Self {
        Self(Signed::new(CONSENT, &job, key))
    }

    pub(crate) fn covers(&self, job: JobId, owner: Key) -> bool {
        self.0.key == owner && self.0.open(CONSENT) == Ok(job)
    }
}

macro_rules! as_bytes {
    ($($type:ty: $what:literal),*) => {$(
        impl $type {
            /// Encodes this for another process.
            pub fn to_bytes(&self) -> Vec<u8> {
                encode(self)
            }

            /// Decodes the output of [`to_bytes`](Self::to_bytes), without verifying it.
            ///
            /// # Errors
            /// The bytes are malformed.
            pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
                decode($what, bytes)
            }
        }
    )*};
}

as_bytes!(Job: "job", SignedJob: "signed job", Consent: "consent");
