//! Tests of the task queue examples, which kill their processes midway.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use crate::{DEADLINE, Person, example};

fn start(program: &str, arguments: &[&str]) -> Person {
    let mut command = example(program);
    command.args(arguments);
    Person::starts(command)
}

#[test]
fn thumbnails_are_made_though_a_worker_is_killed() {
    let program = "thumbnails";
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let [wide, tall, text, small] = ["wide.jpg", "tall.png", "text.jpg", "small"].map(path);
    image::RgbImage::new(512, 256).save(&wide).unwrap();
    image::RgbImage::new(64, 256).save(&tall).unwrap();
    fs::write(&text, "no picture").unwrap();
    let maker = start(program, &["make", "--local", "--into", &small, &wide, &tall, &text]);
    let line = maker.sees(|line| line.contains("--seed"));
    let work = || start(program, &["work", "--seed", line.rsplit(' ').next().unwrap()]);
    work().sees(|line| line.starts_with("task"));
    let _second = work();
    assert!(maker.sees(|line| line.contains("text.jpg")).contains("format"));
    let size = |name| image::image_dimensions(format!("{small}/{name}")).unwrap();
    assert_eq!(["1-wide.jpg.png", "2-tall.png.png"].map(size), [(128, 64), (32, 128)]);
}

#[test]
fn each_order_is_charged_once_through_kills() {
    let folder = tempfile::tempdir().unwrap();
    let [data, bank] = ["data", "bank"].map(|name| folder.path().join(name).display().to_string());
    let run = || start("orders", &["--data", &data, "--bank", &bank, "--orders", "20"]);
    for _ in 0..3 {
        run().sees(|line| line.starts_with("order"));
    }
    assert_eq!(run().sees(|line| line.contains("paid")), "20 orders are paid");
    assert_eq!(fs::read_dir(&bank).unwrap().count(), 20);
    assert_eq!(fs::read_to_string(format!("{bank}/order-1")).unwrap(), "1 EUR");
    assert_eq!(run().sees(|_| true), "20 orders are paid");
}

/// Places an order, retrying until it gets a response.
fn order(address: &str, number: u32) -> String {
    let attempt = |_| {
        let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let headers = "Host: shop\r\nConnection: close";
        write!(stream, "PUT /accounts/ada/orders/{number} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.starts_with("HTTP/1.1 200").then(|| answer.lines().next_back().unwrap().to_owned())
    };
    (0..10).find_map(attempt).unwrap()
}

#[test]
fn a_shop_goes_on_without_its_first_server() {
    let program = "shop";
    let first = start(program, &["--local"]);
    let line = first.sees(|line| line.starts_with("others"));
    let join: Vec<&str> = line.split(' ').skip(1).chain(["--local"]).collect();
    let mut servers = [first, start(program, &join), start(program, &join)];
    let address =
        |it: &Person| it.sees(|line| line.starts_with("serving")).replace("serving http://", "");
    let addresses = servers.each_ref().map(address);
    assert_eq!([1, 2].map(|number| order(&addresses[0], number)), ["on its way"; 2]);
    servers[0].kill();
    let answers = [1, 2, 3, 4, 5, 6].map(|it| order(&addresses[1 + it as usize % 2], it));
    assert_eq!(answers[..5], ["on its way"; 5]);
    assert_eq!(answers[5], "no credit");
}
