//! The service over which members of release 0.1.2 exchange founding transcripts.

use std::sync::Arc;

use aether_core::Hash;
use aether_mesh::{
    Call, Closed, Failure, Node, PeerId, ServeError, Service, ServiceHandle, identity,
};
use ciborium::Value;

use super::{
    exchange::{DEADLINE, NOT_FOUNDING, error_chain},
    proto::{Founding, Transcript},
    table::Table,
};

const SERVICE: &str = "aether-groups";
const ENDPOINT: &str = "tell";

impl Table {
    /// Starts the service, unless it runs.
    pub(super) async fn offer_service(self: &Arc<Self>) -> Result<(), ServeError> {
        let table = Arc::downgrade(self);
        let handler = move |call: Call<Value>| {
            let table = table.upgrade();
            async move { table.ok_or(Closed)?.on_call(&call.caller, call.value).await }
        };
        let service = Service::new().version(env!("CARGO_PKG_VERSION")).endpoint(ENDPOINT, handler);
        let serve = || async { self.node.serve(SERVICE, service).await.map(ServiceHandle::detach) };
        self.serving.get_or_try_init(serve).await.copied()
    }

    async fn on_call(&self, caller: &PeerId, value: Value) -> Result<Value, Failure> {
        let wrong = || Failure::new(1, "malformed founding request: expected a hash and bytes");
        let from = identity::public_key(caller).ok_or_else(wrong)?;
        let [id, transcript] = <[Value; 2]>::try_from(value.into_array().map_err(|_| wrong())?)
            .map_err(|_| wrong())?
            .map(Value::into_bytes);
        let id: [u8; 32] = id.map_err(|_| wrong())?.try_into().map_err(|_| wrong())?;
        let transcript = Transcript::decode(&transcript.map_err(|_| wrong())?)?;
        let transcript = self.on_transcript(&Hash::from_bytes(id), &from, transcript).await?;
        Ok(Value::Bytes(transcript.ok_or_else(|| Failure::new(2, NOT_FOUNDING))?.encode()))
    }
}

/// Sends the transcript to a member, and returns the member's transcript.
pub(super) async fn call(
    node: &Node,
    founding: &Founding,
    peer: &PeerId,
) -> Result<Transcript, String> {
    let transcript = Value::Bytes(founding.transcript().encode());
    let request = Value::Array(vec![Value::Bytes(founding.id().as_bytes().to_vec()), transcript]);
    let call = node.client(SERVICE).call::<Value>(ENDPOINT, &request);
    let call = call.peer(peer).deadline(DEADLINE).idempotent();
    let answer = call.await.map_err(|error| error_chain(&error))?;
    let bytes = answer.into_bytes().map_err(|_| "malformed reply: expected bytes".to_owned())?;
    Transcript::decode(&bytes).map_err(|error| error_chain(&error))
}
