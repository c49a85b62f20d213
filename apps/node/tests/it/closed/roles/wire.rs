//! Minimal clients of the text protocols.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use crate::support::soon;

/// A connection that translates line endings: `\n` in the test, and `\r\n` on the wire.
pub(super) struct Wire(BufReader<TcpStream>);

impl Wire {
    pub(super) async fn connect(url: &str) -> Self {
        let (_, address) = url.split_once("://").expect("it is a URL");
        Self(BufReader::new(TcpStream::connect(address).await.expect("the server is open")))
    }

    pub(super) async fn send(&mut self, text: &str) {
        self.0.write_all(text.replace('\n', "\r\n").as_bytes()).await.expect("the server reads");
    }

    pub(super) async fn line(&mut self) -> String {
        let mut line = String::new();
        soon("a line", self.0.read_line(&mut line)).await.expect("the server writes text");
        line
    }

    /// Connects to a NATS listener, and subscribes to `inbox` for replies.
    pub(super) async fn nats(url: &str, inbox: &str) -> Self {
        let mut wire = Self::connect(url).await;
        wire.line().await;
        let connect = r#"{"verbose":false,"headers":true,"no_responders":true}"#;
        assert!(wire.is_accepted(&format!("CONNECT {connect}\nSUB {inbox} 0\n")).await);
        wire
    }

    /// Whether a NATS listener accepts the operations without an error.
    pub(super) async fn is_accepted(&mut self, operations: &str) -> bool {
        self.send(&format!("{operations}PING\n")).await;
        self.line().await == "PONG\r\n"
    }

    /// Returns the next NATS message with its headers, or the error line if the server sends an
    /// error.
    pub(super) async fn message(&mut self) -> String {
        let line = self.line().await;
        let Some(Ok(len)) = line.trim().rsplit(' ').next().map(str::parse::<usize>) else {
            return line;
        };
        let mut content = vec![0; len + 2];
        self.0.read_exact(&mut content).await.expect("the message is whole");
        String::from_utf8(content).expect("the tests send text")
    }

    pub(super) async fn request(&mut self, subject: &str, inbox: &str, body: &str) -> String {
        self.send(&format!("PUB {subject} {inbox} {}\n{body}\n", body.len())).await;
        self.message().await
    }
}
