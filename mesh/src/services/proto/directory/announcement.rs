//! Announcements: the signed list of one node's service instances.

use std::collections::BTreeSet;

use aether_core::{
    Domain, Hash, InvalidSignature, MeshId, PublicKey, SecretKey, Signature,
    wire::{self, WireError},
};
use bytes::Bytes;
use minicbor::{Decode, Encode, bytes::ByteArray};

const ANNOUNCEMENT: Domain = Domain::new("aether 2026-11 service announcement v1");

/// Maximum size of an announcement in bytes, including the signature.
pub const MAX_ANNOUNCEMENT: usize = 4096;
/// Maximum number of instances per node.
pub const MAX_INSTANCES: usize = 64;
/// Maximum number of endpoints per instance.
pub const MAX_ENDPOINTS: usize = 32;
/// Maximum length of a service name, version or endpoint name, in bytes.
pub const MAX_NAME: usize = 64;

/// Bytes of an announcement outside its body: an array header, two byte string headers and the
/// signature.
const OVERHEAD: usize = 1 + 3 + 2 + Signature::LEN;

/// One instance of a service on one node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Instance {
    /// The service's name: 1 to 64 bytes of UTF-8 without control characters.
    #[n(0)]
    pub service: String,
    /// An id chosen by the node, unique among its instances of this service.
    #[n(1)]
    pub id: u64,
    /// The service's semver version (<https://semver.org>), which isn't interpreted here.
    /// Restricted like a name: 1 to 64 bytes.
    #[n(2)]
    pub version: String,
    /// The endpoint names: at most 32, restricted like service names.
    #[n(3)]
    pub endpoints: Vec<String>,
    /// Whether the instance accepts calls.
    #[n(4)]
    pub health: Health,
    /// The instance's load.
    #[n(5)]
    pub load: Load,
}

impl Instance {
    /// Whether calls may be sent to this instance.
    pub fn is_live(&self) -> bool {
        self.health == Health::Serving
    }

    /// Returns the key that identifies and orders this instance within its node.
    pub(super) fn key(&self) -> (&str, u64) {
        (&self.service, self.id)
    }

    /// Whether both instances are equal, ignoring load.
    pub(super) fn eq_except_load(&self, other: &Self) -> bool {
        let Self { service, id, version, endpoints, health, load: _ } = self;
        (service, id, version) == (&other.service, &other.id, &other.version)
            && (endpoints, health) == (&other.endpoints, &other.health)
    }

    fn check(&self) -> Result<(), AnnouncementError> {
        if self.endpoints.len() > MAX_ENDPOINTS {
            return Err(AnnouncementError::TooManyEndpoints);
        }
        let names = [&self.service, &self.version].into_iter().chain(&self.endpoints);
        let is_name = |name: &String| {
            (1..=MAX_NAME).contains(&name.len()) && !name.chars().any(char::is_control)
        };
        if names.into_iter().all(is_name) { Ok(()) } else { Err(AnnouncementError::Name) }
    }
}

/// The health of an instance, which determines whether it accepts calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The instance accepts calls.
    Serving,
    /// The instance is finishing its calls and accepts no new ones.
    Draining,
    /// The instance can't serve. Unknown values from later releases also decode to this.
    Unhealthy,
}

impl<C> Encode<C> for Health {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.u8(match self {
            Self::Serving => 0,
            Self::Draining => 1,
            Self::Unhealthy => 2,
        })?;
        Ok(())
    }
}

impl<'b, C> Decode<'b, C> for Health {
    fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        Ok(match d.u64()? {
            0 => Self::Serving,
            1 => Self::Draining,
            _ => Self::Unhealthy,
        })
    }
}

/// An instance's self-reported load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Load {
    /// The number of requests in progress.
    #[n(0)]
    pub in_flight: u32,
    /// The concurrency limit, or 0 if there is none.
    #[n(1)]
    pub capacity: u32,
}

impl Load {
    /// Whether the load differs from `announced` by more than a quarter of the announced capacity.
    /// Without a capacity, the threshold is a quarter of the announced requests in flight.
    pub(super) fn is_far_from(&self, announced: &Self) -> bool {
        let far = |a: u32, b: u32, whole: u32| u64::from(a.abs_diff(b)) * 4 > u64::from(whole);
        let whole = if announced.capacity > 0 { announced.capacity } else { announced.in_flight };
        far(self.in_flight, announced.in_flight, whole)
            || far(self.capacity, announced.capacity, announced.capacity)
    }
}

/// A node's list of its instances, with its key, version and signature.
///
/// On the wire this is a CBOR array of two byte strings, a body and a 64-byte Ed25519 signature, at
/// most 4096 bytes in total. The signature covers the BLAKE3 hash, in key derivation mode with
/// context `aether 2026-11 service announcement v1`, of the mesh id (32 bytes) and the body as
/// received.
///
/// The body is a CBOR map: 0 key (32 bytes), 1 incarnation, 2 revision, 3 time (milliseconds since
/// the Unix epoch), 4 instances (an array of at most 64). An instance is a CBOR map: 0 service
/// (text), 1 id, 2 version (text), 3 endpoints (an array of text), 4 health (0 serving, 1 draining,
/// 2 or any other value unhealthy), 5 load (an array of requests in flight and capacity, 32 bits
/// each). Numbers are unsigned and below 2^64 unless stated otherwise. No two instances share
/// service and id.
///
/// Keys added by later releases are skipped. Announcements are forwarded verbatim, so such keys
/// pass through nodes that don't know them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The node's incarnation, which increases with each start.
    pub life: u64,
    /// A counter that increases within one incarnation.
    pub revision: u64,
    /// The signing time by the node's clock, in milliseconds since the Unix epoch.
    pub time: u64,
    /// The node's instances, sorted by service and id.
    pub instances: Vec<Instance>,
    peer: PublicKey,
    bytes: Bytes,
    body: Bytes,
    signature: Signature,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct Body {
    #[n(0)]
    peer: ByteArray<32>,
    #[n(1)]
    incarnation: u64,
    #[n(2)]
    revision: u64,
    #[n(3)]
    time: u64,
    #[n(4)]
    instances: Vec<Instance>,
}

impl Announcement {
    /// Signs an announcement. Fails if any limit is exceeded.
    pub fn sign(
        key: &SecretKey,
        mesh: &MeshId,
        (incarnation, revision, time): (u64, u64, u64),
        mut instances: Vec<Instance>,
    ) -> Result<Self, AnnouncementError> {
        instances.sort_by(|a, b| a.key().cmp(&b.key()));
        check(&instances)?;
        let peer = key.public();
        let wire_peer = (*peer.as_bytes()).into();
        let body = Body { peer: wire_peer, incarnation, revision, time, instances };
        let encoded = wire::to_cbor(&body);
        let signature = key.sign(&digest(mesh, &encoded));
        let mut writer = minicbor::Encoder::new(Vec::with_capacity(encoded.len() + OVERHEAD));
        let written = writer.array(2).and_then(|e| e.bytes(&encoded)?.bytes(signature.as_bytes()));
        written.expect("encoding to memory does not fail");
        let bytes = Bytes::from(writer.into_writer());
        if bytes.len() > MAX_ANNOUNCEMENT {
            return Err(AnnouncementError::TooLarge);
        }
        let instances = body.instances;
        let body = encoded.into();
        Ok(Self { life: incarnation, revision, time, instances, peer, bytes, body, signature })
    }

    /// Decodes an announcement and checks its limits, but not its signature. Memory use is linear
    /// in the input size, and input longer than [`MAX_ANNOUNCEMENT`] is rejected.
    pub fn decode(bytes: Bytes) -> Result<Self, AnnouncementError> {
        if bytes.len() > MAX_ANNOUNCEMENT {
            return Err(AnnouncementError::TooLarge);
        }
        let mut decoder = minicbor::Decoder::new(&bytes);
        if decoder.array().map_err(|_| WireError::Cbor)? != Some(2) {
            return Err(WireError::Cbor.into());
        }
        let body = decoder.bytes().map_err(|_| WireError::Cbor)?;
        let signature = decoder.bytes().map_err(|_| WireError::Cbor)?;
        let signature = signature.try_into().map_err(|_| WireError::Cbor)?;
        if decoder.position() != bytes.len() {
            return Err(WireError::Trailing { len: bytes.len() - decoder.position() }.into());
        }
        let Body { peer, incarnation, revision, time, mut instances } = wire::from_cbor(body)?;
        instances.sort_by(|a, b| a.key().cmp(&b.key()));
        check(&instances)?;
        Ok(Self {
            life: incarnation,
            revision,
            time,
            instances,
            peer: PublicKey::from_bytes(peer.into()),
            signature: Signature::from_bytes(signature),
            body: bytes.slice_ref(body),
            bytes,
        })
    }

    /// Returns the key of the announcing node.
    pub fn peer(&self) -> PublicKey {
        self.peer
    }

    /// Returns the incarnation and revision. For one node, the greater version is the newer.
    pub fn version(&self) -> (u64, u64) {
        (self.life, self.revision)
    }

    /// Returns the encoded announcement, exactly as received.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Verifies the signature, which takes about 60 µs.
    pub fn verify(&self, mesh: &MeshId) -> Result<(), AnnouncementError> {
        Ok(self.peer.verify(&digest(mesh, &self.body), &self.signature)?)
    }
}

/// Checks that these instances fit in an announcement at any possible load.
pub(super) fn check_fits<'a>(
    instances: impl Iterator<Item = &'a Instance>,
) -> Result<(), AnnouncementError> {
    let load = Load { in_flight: u32::MAX, capacity: u32::MAX };
    let instances: Vec<_> = instances.map(|each| Instance { load, ..each.clone() }).collect();
    check(&instances)?;
    let (incarnation, revision, time) = (u64::MAX, u64::MAX, u64::MAX);
    let body = Body { peer: [0xff; 32].into(), incarnation, revision, time, instances };
    if wire::to_cbor(&body).len() + OVERHEAD > MAX_ANNOUNCEMENT {
        return Err(AnnouncementError::TooLarge);
    }
    Ok(())
}

fn check(instances: &[Instance]) -> Result<(), AnnouncementError> {
    if instances.len() > MAX_INSTANCES {
        return Err(AnnouncementError::TooManyInstances);
    }
    instances.iter().try_for_each(Instance::check)?;
    let keys: BTreeSet<_> = instances.iter().map(Instance::key).collect();
    if keys.len() < instances.len() { Err(AnnouncementError::Twice) } else { Ok(()) }
}

fn digest(mesh: &MeshId, body: &[u8]) -> Hash {
    ANNOUNCEMENT.hasher().update(mesh.as_hash().as_ref()).update(body).finish()
}

/// An error creating, decoding or verifying an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AnnouncementError {
    /// The bytes aren't a valid announcement.
    #[error("the announcement is malformed")]
    Malformed(#[from] WireError),
    /// More than [`MAX_ANNOUNCEMENT`] bytes.
    #[error("announcement too large: the limit is {MAX_ANNOUNCEMENT} bytes")]
    TooLarge,
    /// More than [`MAX_INSTANCES`].
    #[error("too many service instances: the limit is {MAX_INSTANCES} per node")]
    TooManyInstances,
    /// More than [`MAX_ENDPOINTS`].
    #[error("too many endpoints: the limit is {MAX_ENDPOINTS} per instance")]
    TooManyEndpoints,
    /// A service name, version or endpoint name is invalid.
    #[error(
        "invalid service name, version or endpoint name: expected 1 to {MAX_NAME} bytes without \
         control characters"
    )]
    Name,
    /// Two instances of one service have the same id.
    #[error("two instances of a service have the same id")]
    Twice,
    /// The signature isn't from the announced node.
    #[error("the announcement is not signed by its node")]
    Forged(#[from] InvalidSignature),
}

#[cfg(test)]
mod tests;
