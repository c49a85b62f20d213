//! Three embedded edges serve signed pictures.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use crate::{DEADLINE, Person, example};

/// Returns the head and the body of the response.
fn get(link: &str) -> (String, Vec<u8>) {
    let (address, path) = link["http://".len()..].split_once('/').expect("it is a URL");
    let (mut stream, mut answer) = (TcpStream::connect(address).expect("it listens"), Vec::new());
    stream.set_read_timeout(Some(DEADLINE)).expect("it isn't zero");
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        .expect("it reads");
    stream.read_to_end(&mut answer).expect("it answers");
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n").expect("it has a head");
    (String::from_utf8_lossy(&answer[..end]).into_owned(), answer[end + 4..].to_vec())
}

#[test]
fn a_picture_is_resized_once_and_only_for_signed_links() {
    let folder = tempfile::tempdir().unwrap();
    image::RgbImage::new(400, 100).save(folder.path().join("wide.png")).unwrap();
    let mut command = example("pictures");
    command.arg(folder.path());
    let program = Person::starts(command);
    let links = [(); 3].map(|()| program.sees(|line| line.starts_with("http://")));
    for (number, link) in links.iter().enumerate() {
        let (head, body) = get(link);
        let picture = image::load_from_memory(&body).unwrap();
        assert_eq!((picture.width(), picture.height()), (200, 50));
        assert_eq!(head.contains("; hit"), number > 0, "{head}");
        for forged in
            [link.replace("/200/", "/300/"), link.replace('?', "?1"), link.replace('?', "#")]
        {
            assert!(get(&forged).0.starts_with("HTTP/1.1 403"), "{forged}");
        }
    }
}
