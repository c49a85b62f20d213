//! The Rust side of `interop/js/run.sh`: a peer for a program written in another language.
//!
//! `interop <multiaddress to listen on>` prints its address, waits for a greeting on the topic
//! `greetings` of the mesh `interop`, and replies until the sender disconnects. It fails if that
//! takes more than a minute.

use std::{error::Error, time::Duration};

use aether_mesh::{Message, Node, Preset};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let listen = std::env::args().nth(1).ok_or("usage: interop <multiaddress to listen on>")?;
    let node = Node::builder(Preset::Local).mesh("interop").listen([listen]).spawn().await?;
    tokio::time::timeout(TIMEOUT, answer_greeting(&node))
        .await
        .map_err(|_| "timed out after 60 s waiting for a greeting")??;
    node.shutdown().await;
    Ok(())
}

async fn answer_greeting(node: &Node) -> Result<(), Box<dyn Error>> {
    let topic = node.topic::<String>("greetings").await?;
    let mut inbox = topic.subscribe().await?;
    let addresses = node.addresses().await?;
    println!("{}", addresses.first().ok_or("the node has no address")?);

    let Message { value, author, number, .. } = inbox.next().await.ok_or("the node stopped")?;
    eprintln!("received {value:?} (message {number} from {author})");
    if value != "hello from JavaScript" {
        return Err(format!("unexpected greeting {value:?}").into());
    }
    // Publish repeatedly, since lost messages are only retransmitted to members of the mesh.
    loop {
        topic.publish(&"hello from Rust".to_owned()).await?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        if topic.neighbours() == 0 {
            return Ok(());
        }
    }
}
