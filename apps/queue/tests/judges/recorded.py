"""Sends the same requests to Aether and to the server that it imitates, and compares replies."""

import json
import re
import socket
from pathlib import Path

from nodes import Node, spawn, wait_for

CONNECT = b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB _INBOX.* 1\r\n'
# Fields to ignore: times, and details of the servers and their storage.
ASIDE = {"created", "ts", "time", "first_ts", "last_ts", "last_active", "cluster", "num_replicas"}
ASIDE |= {"did_create"}
# The errors whose texts clients match on. For other errors, only the codes are compared.
READ = {10014, 10037, 10058, 10059, 10070, 10071, 10077}
# The timeouts for a required response and for an optional one.
PATIENCE, PAUSE = 10, 0.4


def script(name: str) -> list[str]:
    text = re.sub(r"\n +", "", Path(__file__).with_name(name).read_text())
    return [line for line in text.splitlines() if line and not line.startswith("#")]


def essence(value):
    """Returns JSON without what may differ, and without zero values, which may be left out."""
    if isinstance(value, list):
        return [essence(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "err_code" in value and value["err_code"] not in READ:
        value = value | {"description": ""}
    kept = {k: essence(v) for k, v in value.items() if k not in ASIDE and k[:6] != "_nats."}
    return {key: item for key, item in kept.items() if item}


class Connection:
    def __init__(self, port: int) -> None:
        self.socket, self.buffer = socket.create_connection(("127.0.0.1", port)), b""

    def take(self, size: int = 0, wait: float = PATIENCE) -> str:
        """Returns a line, or that many bytes. Both end with a line break, which is dropped."""
        self.socket.settimeout(wait)
        while (end := self.buffer.find(b"\r\n", size)) < 0:
            more = self.socket.recv(1 << 16)
            assert more, "the server has hung up"
            self.buffer += more
        taken, self.buffer = self.buffer[:end], self.buffer[end + 2 :]
        return taken.decode()


def jetstream(port: int, counts: list[int] | None = None) -> list[list]:
    """Returns the answers to each request. Waits for as many as `counts` says, or for a pause."""
    server, acks, answers = Connection(port), {}, []
    server.take()
    server.socket.sendall(CONNECT)

    def receive(wait: float) -> dict:
        while (words := server.take(wait=wait).split())[0] not in ("MSG", "HMSG"):
            server.socket.sendall(b"PONG\r\n")
        size, split = int(words.pop()), int(words.pop()) if words[0] == "HMSG" else 0
        text = server.take(size)
        headers = re.sub(r"(?<=Time-Stamp: )\S+|(?<=503)\s+Nats-Subject: \S+", "", text[:split])
        headers = headers.split("\r\n")
        answer = {"subject": words[1], "headers": sorted(filter(None, headers))}
        if len(words) > 3:
            *start, _, pending = words[3].split(".")
            acks[f"ack.{start[5]}"], answer["ack"] = words[3], ".".join([*start, pending])
        return answer | {"body": json.loads(text) if text[:1] == "{" else text[split:]}

    for number, line in enumerate(script("jetstream.txt")):
        subject, headers, body = re.fullmatch(r"~?(\S+) ?((?:[\w-]+=\S+ )*)(.*)", line).groups()
        subject = f"$JS.API.{subject}" if subject[0].isupper() else acks.get(subject, subject)
        if headers:
            headers = f"NATS/1.0 {headers} ".replace(" ", "\r\n").replace("=", ": ")
        sizes = f"{len(headers)} {len(headers + body)}"
        request = f"HPUB {subject} _INBOX.{number} {sizes}\r\n{headers}{body}\r\n"
        server.socket.sendall(request.encode())
        answers.append(heard := [])
        try:
            while len(heard) < (counts[number] if counts else 1):
                heard.append(essence(receive(PATIENCE)))
            while "MSG.NEXT" in subject and not counts:
                heard.append(essence(receive(PAUSE)))
        except TimeoutError:
            pass
    return answers


def beanstalkd(port: int) -> list[list]:
    server, answers = Connection(port), []
    for line in script("beanstalkd.txt"):
        server.socket.sendall(f"{line}|".replace("|", "\r\n").encode())
        words = server.take().split()
        if words[0] in ("OK", "FOUND", "RESERVED"):
            body = server.take(int(words.pop()))
            words += re.sub(r"(?m)^(age|time-left): \d+$", r"\1", body).splitlines()
        answers.append(words)
    return answers


def differences(ours, theirs, path: str = "") -> list[str]:
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        ours, theirs = dict(enumerate(ours)), dict(enumerate(theirs))
    if not (isinstance(ours, dict) and isinstance(theirs, dict)):
        return [] if ours == theirs else [f"  {path}: {ours!r}, not {theirs!r}"]
    keys = sorted(ours | theirs)
    return [it for k in keys for it in differences(ours.get(k), theirs.get(k), f"{path}/{k}")]


def compare(name: str, ours: list, theirs: list) -> bool:
    is_same = True
    for line, our, their in zip(script(f"{name}.txt"), ours, theirs, strict=True):
        if line.startswith("~"):
            our, their = [
                [it["body"].get("error", {}).get("code") for it in x] for x in (our, their)
            ]
        if found := differences(our, their):
            print(line, *found, sep="\n")
            is_same = False
    print(f"{name}: {len(ours)} requests are {'' if is_same else 'NOT '}answered as by the peer")
    return is_same


def judge(nodes: list[Node]) -> None:
    ports, log = nodes[1].ports, Path("peer.log")
    peers = [spawn(["nats-server", "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", "peer"], log, {})]
    theirs = jetstream(int(wait_for(log, r"client connections on \S+:(\d+)\n")))
    verdicts = [compare("jetstream", jetstream(ports["nats"], list(map(len, theirs))), theirs)]

    command, log = ["beanstalkd", "-V", "-l", "127.0.0.1", "-p", "0"], Path("beanstalkd.log")
    peers.append(spawn(command, log, {}))
    theirs = beanstalkd(int(wait_for(log, r"bind \d+ \S+:(\d+)\n")))
    verdicts.append(compare("beanstalkd", beanstalkd(ports["beanstalkd"]), theirs))
    for peer in peers:
        peer.kill()
    assert all(verdicts), "answers differ"
