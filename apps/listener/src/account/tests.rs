use socket2::SockRef;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::{linux::*, *};

/// Returns a client and its accepted connection, unless the machine lacks the address.
async fn pair(listen: &str, connect: &str) -> Option<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((listen, 0)).await.ok()?;
    let client = TcpStream::connect((connect, listener.local_addr().unwrap().port())).await.ok()?;
    Some((client, listener.accept().await.unwrap().0))
}

#[tokio::test]
async fn own_client_is_found_in_every_address_family() {
    let (mut client, server) = pair("127.0.0.1", "127.0.0.1").await.unwrap();
    assert_eq!(check_client(&server).await, Ok(()));
    client.shutdown().await.unwrap();
    assert_eq!(check_client(&server).await, Ok(()), "it still waits for an answer");
    let mapped = "::ffff:127.0.0.1";
    for (listen, connect) in [("::1", "::1"), (mapped, "127.0.0.1"), ("127.0.0.1", mapped)] {
        let Some((_client, server)) = pair(listen, connect).await else { continue };
        assert_eq!(check_client(&server).await, Ok(()), "from {connect} to {listen}");
    }
}

#[tokio::test]
async fn closed_client_is_not_taken_for_root() {
    for resets in [false, true] {
        let (client, mut server) = pair("127.0.0.1", "127.0.0.1").await.unwrap();
        SockRef::from(&client).set_linger(resets.then_some(std::time::Duration::ZERO)).unwrap();
        drop(client);
        assert!(server.read_u8().await.is_err());
        assert!(matches!(check_client(&server).await, Err(Stranger::Unknown(_))));
    }
}

#[tokio::test]
async fn listener_at_the_address_of_a_client_is_not_taken_for_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    assert!(client_user(address, "127.0.0.1:1".parse().unwrap()).is_err());
    assert_eq!(super::other_listener(address, Some(0)), None);
}

#[test]
fn unmapped_users_are_not_one_account() {
    assert_eq!(unmapped_id("         0          0 4294967295\n", "65534\n"), None);
    assert_eq!(unmapped_id("0 1000 1\n1 100000 65536\n", "99\n"), Some(99));
    assert_eq!(unmapped_id("", ""), Some(65_534));
    let own = rustix::process::geteuid().as_raw();
    assert!(is_trusted(own, Some(own)).is_err());
    assert!(is_trusted(own, None).unwrap() && is_trusted(0, None).unwrap());
    assert!(!is_trusted(own + 1, None).unwrap());
}
