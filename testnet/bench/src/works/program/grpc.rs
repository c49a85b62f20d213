//! A client that sends prepared gRPC calls, in the frames of HTTP/2 (RFC 9113).
//!
//! It decodes no headers, and keeps no account of the server's window, which its few small requests
//! can't fill.

use std::{
    io::{BufReader, Read as _, Write as _},
    net::TcpStream,
    time::Instant,
};

use anyhow::{Context as _, Result, bail};
use peer_sample::now;

use super::clients::{Answers, TIMEOUT};

/// The number of requests in flight on a connection.
const IN_FLIGHT: usize = 16;
/// The bytes that a server may send on a connection, which lasts one turn.
const WINDOW: u32 = 1 << 30;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

// Flags.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Encodes the headers by their numbers in HPACK's static table (RFC 7541).
fn headers(path: &str) -> Vec<u8> {
    const METHOD_POST: u8 = 0x83;
    const SCHEME_HTTP: u8 = 0x86;
    const AUTHORITY: &[u8] = &[0x01];
    const PATH: &[u8] = &[0x04];
    const CONTENT_TYPE: &[u8] = &[0x0f, 0x10];
    let mut block = vec![METHOD_POST, SCHEME_HTTP];
    for (name, value) in
        [(AUTHORITY, "localhost"), (PATH, path), (CONTENT_TYPE, "application/grpc")]
    {
        assert!(value.len() < 127, "the length of {value} needs more than a byte");
        block.extend([name, &[value.len() as u8], value.as_bytes()].concat());
    }
    block
}

fn push_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: usize, payload: &[u8]) {
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&(stream as u32).to_be_bytes());
    out.extend_from_slice(payload);
}

/// Makes at least one call, and more until `end`, and waits for all their answers.
pub(super) fn exchange<'a>(
    mut socket: &TcpStream,
    path: &str,
    mut bodies: impl Iterator<Item = &'a Vec<u8>>,
    end: Instant,
) -> Result<Answers> {
    let headers = &headers(path);
    let mut reader = BufReader::new(socket);
    let mut out = PREFACE.to_vec();
    push_frame(&mut out, SETTINGS, 0, 0, &[]);
    push_frame(&mut out, WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
    let mut answers = Answers::new();
    let mut in_flight = 0;
    loop {
        while in_flight < IN_FLIGHT
            && (answers.is_empty() || now() < end)
            && let Some(body) = bodies.next()
        {
            // A client's streams have odd numbers.
            let stream = 2 * answers.len() + 1;
            push_frame(&mut out, HEADERS, END_HEADERS, stream, headers);
            push_frame(&mut out, DATA, END_STREAM, stream, body);
            answers.push(Vec::new());
            in_flight += 1;
        }
        if in_flight == 0 {
            return Ok(answers);
        }
        if reader.buffer().is_empty() {
            socket.write_all(&out)?;
            out.clear();
        }
        let mut head = [0; 9];
        reader.read_exact(&mut head)?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        reader.read_exact(&mut payload)?;
        match kind {
            DATA => {
                let answer = answers.get_mut(u32::from_be_bytes(stream) as usize / 2);
                answer.context("an answer without a request")?.append(&mut payload);
            }
            SETTINGS if flags & ACK == 0 => push_frame(&mut out, SETTINGS, ACK, 0, &[]),
            PING if now() > end + TIMEOUT => bail!("it sent only pings for {TIMEOUT:?}"),
            PING => push_frame(&mut out, PING, ACK, 0, &payload),
            RST_STREAM | GOAWAY => bail!("it broke off: {}", payload.escape_ascii()),
            _ => {}
        }
        if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
            in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use http::{Request, Response};
    use http_body_util::BodyExt as _;
    use hyper::{body::Incoming, server::conn::http2::Builder, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};

    use super::*;

    #[tokio::test]
    async fn each_request_gets_its_own_answer_from_hyper() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = tokio::task::spawn_blocking(move || {
            let socket = crate::works::program::clients::connect(port).unwrap();
            // More than a connection's first window.
            let bodies: Answers = (0..=255).map(|byte| vec![byte; 300]).collect();
            let answers = exchange(&socket, "/echo", bodies.iter(), now() + TIMEOUT).unwrap();
            assert_eq!(answers, bodies);
        });
        let echo = service_fn(|request: Request<Incoming>| async {
            assert_eq!(request.uri(), "http://localhost/echo");
            assert_eq!(request.headers()["content-type"], "application/grpc");
            request.into_body().collect().await.map(Response::new)
        });
        let socket = TokioIo::new(listener.accept().await.unwrap().0);
        // The client hangs up without a farewell.
        let _ = Builder::new(TokioExecutor::new()).serve_connection(socket, echo).await;
        client.await.unwrap();
    }
}
