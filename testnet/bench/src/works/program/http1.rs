//! A client that sends prepared requests to the HTTP API, one at a time.

use std::{
    io::{BufRead, BufReader, Write as _},
    net::TcpStream,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use peer_sample::now;

use super::clients::Answers;

pub(super) fn encode_post(path: &str, media_type: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {media_type}\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// Sends requests until `end`, or until they run out.
pub(super) fn exchange(
    mut socket: &TcpStream,
    requests: &[Vec<u8>],
    end: Instant,
) -> Result<Answers> {
    let mut reader = BufReader::new(socket);
    let ask = |request: &Vec<u8>| {
        socket.write_all(request)?;
        read_body(&mut reader)
    };
    requests.iter().take_while(|_| now() < end).map(ask).collect()
}

fn read_body(reader: &mut impl BufRead) -> Result<Vec<u8>> {
    let mut length = None;
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        ensure!(reader.read_line(&mut line)? > 0, "the connection was closed");
        if let Some(value) = line.strip_prefix("content-length: ") {
            length = Some(value.trim_end().parse()?);
        }
    }
    let mut body = vec![0; length.context("a response has no content-length")?];
    reader.read_exact(&mut body)?;
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_ends_at_its_length() {
        let mut input = &b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\na: b\r\n\r\n{}HTTP/1.1 2"[..];
        assert_eq!(read_body(&mut input).unwrap(), b"{}");
        assert!(read_body(&mut input).is_err());
    }
}
