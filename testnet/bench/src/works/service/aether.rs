//! Aether's services, with the settings of `Preset::Local`.

use aether_mesh::{Call, Client, Node, Preset, Service, ServiceHandle};

use super::trial::Pair;
use crate::subjects::{Transport, aether::Payload};

const SERVICE: &str = "bench";

/// The service's concurrency limit, which exceeds the in-flight calls of any load.
const CONCURRENCY: u32 = 4096;

pub(super) struct Aether {
    client: Client,
    serving: ServiceHandle,
    nodes: [Node; 2],
}

impl Aether {
    pub(super) async fn start(transport: Transport) -> anyhow::Result<Self> {
        // A unique mesh name isolates this run from others on the same machine.
        let mesh = format!("bench {}", std::process::id());
        let builder = || Node::builder(Preset::Local).mesh(&mesh).listen([transport.listen()]);
        let server = builder().spawn().await?;
        let caller = builder().seeds(server.addresses().await?).spawn().await?;
        let echo = async |call: Call<Payload>| Ok(call.value);
        let service = Service::new().concurrency(CONCURRENCY).endpoint("echo", echo);
        let serving = server.serve(SERVICE, service).await?;
        Ok(Self { client: caller.client(SERVICE), serving, nodes: [server, caller] })
    }
}

impl Pair for Aether {
    async fn call(&self, payload: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let reply: Payload = self.client.call("echo", &Payload(payload)).await?;
        Ok(reply.0)
    }

    async fn stop(self) {
        self.serving.drain().await;
        for node in self.nodes {
            node.shutdown().await;
        }
    }
}
