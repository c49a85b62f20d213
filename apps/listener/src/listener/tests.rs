use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::oneshot,
};

use super::*;

/// A generous timeout, which expires only if there is a bug.
const DEADLINE: Duration = Duration::from_secs(60);

/// A server that echoes one byte, and says goodbye on shutdown unless that byte was `!`.
struct Server {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    task: JoinSet<()>,
}

impl Server {
    async fn start(configure: impl FnOnce(Listener) -> Listener) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let listener =
            Listener::new("test", socket).refusal("full").greeting_timeout(Duration::MAX);
        let (stop, stopped) = oneshot::channel();
        let mut task = JoinSet::new();
        task.spawn(configure(listener).serve(async { stopped.await.unwrap_or(()) }, Self::echo));
        Self { address, stop: Some(stop), task }
    }

    async fn echo(mut stream: TcpStream, accepted: Accepted) -> io::Result<()> {
        assert!(SockRef::from(&stream).keepalive()?);
        let byte = stream.read_u8().await?;
        accepted.set_established();
        stream.write_u8(byte).await?;
        if byte == b'!' {
            std::future::pending::<()>().await;
        }
        accepted.stopping().await;
        stream.write_all(b"bye").await
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Returns an established connection, unless the server refuses it.
    async fn greet(&self, byte: u8) -> Option<TcpStream> {
        let mut stream = self.connect().await;
        stream.write_u8(byte).await.ok()?;
        (stream.read_u8().await.ok()? == byte).then_some(stream)
    }

    async fn stop(&mut self) {
        drop(self.stop.take());
        timeout(DEADLINE, self.task.join_next()).await.unwrap().unwrap().unwrap();
    }
}

/// Returns all data received until the connection is closed.
async fn rest(mut stream: TcpStream) -> String {
    let mut text = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

#[tokio::test]
async fn a_new_client_displaces_a_silent_one_but_no_established_one() {
    let mut server = Server::start(|listener| listener.max_connections(2)).await;
    let established = server.greet(b'a').await.unwrap();
    let silent = server.connect().await;
    let admitted = async {
        loop {
            match server.greet(b'b').await {
                Some(stream) => return stream,
                None => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    let _admitted = timeout(DEADLINE, admitted).await.unwrap();
    assert_eq!(rest(silent).await, "");
    assert_eq!(rest(server.connect().await).await, "full");
    server.stop().await;
    assert_eq!(rest(established).await, "bye");
}

#[tokio::test]
async fn the_greeting_timeout_spares_established_connections() {
    let mut server = Server::start(|listener| listener.greeting_timeout(MIN_SILENCE * 2)).await;
    let established = server.greet(b'a').await.unwrap();
    assert_eq!(rest(server.connect().await).await, "");
    server.stop().await;
    assert_eq!(rest(established).await, "bye");
}

#[tokio::test]
async fn a_stop_cuts_off_what_does_not_end() {
    let mut server = Server::start(|listener| listener).await;
    let endless = server.greet(b'!').await.unwrap();
    server.stop().await;
    assert_eq!(rest(endless).await, "");
}

#[tokio::test]
async fn accepting_goes_on_after_any_error() {
    use io::ErrorKind::{ConnectionAborted, InvalidInput, OutOfMemory};
    let mut results =
        [Err(OutOfMemory), Err(ConnectionAborted), Err(InvalidInput), Ok("client")].into_iter();
    let accept = || std::future::ready(results.next().unwrap().map_err(io::Error::from));
    assert_eq!(retry("test", &Throttle::default(), accept).await, "client");
}
