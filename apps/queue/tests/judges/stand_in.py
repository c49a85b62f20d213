"""Takes the command line of nats-server, and starts nodes: three with a broker for JetStream.

This process becomes the listening node, so that a suite's signals reach it. A child starts the
others, and then answers at the monitoring port, by which the suites know that all is ready.
"""

import argparse
import os
import re
import tempfile
from pathlib import Path

from nodes import Node, die_with_parent, form_broker

# What a configuration file may say instead of a flag. All else in it is ignored.
SETTINGS = {
    "user": r"\buser",
    "pass": r"\bpass(?:word)?",
    "auth": r"\btoken",
    "tlscert": "cert_file",
    "tlskey": "key_file",
}


def parse() -> dict:
    parser = argparse.ArgumentParser(allow_abbrev=False)
    for flag in ["-p", "-m", "-sd", "--config", "--cluster_listen", "--routes"]:
        parser.add_argument(flag)
    for name in SETTINGS:
        parser.add_argument(f"--{name}")
    parser.add_argument("-js", action="store_true")
    flags = vars(parser.parse_known_args()[0])
    text = Path(flags["config"]).read_text() if flags["config"] else ""
    flags["js"] |= bool(re.search(r"(?m)^\s*jetstream\b", text))
    for name, key in SETTINGS.items():
        found = re.search(key + r"""\s*[:=]\s*["']?([^\s"',}]+)""", text)
        if found and "no_auth_user" not in text:
            flags[name] = flags[name] or found[1]
    return flags


def start_server(flags: dict, folder: str) -> Node:
    settings = {"CERTIFICATE": flags["tlscert"], "KEY": flags["tlskey"]}
    settings["CREDENTIALS"] = f"{flags['user']}:{flags['pass']}" if flags["user"] else flags["auth"]
    mesh = []
    if listen := flags["cluster_listen"]:
        settings["ADVERTISE"] = f"127.0.0.1:{flags['p']}"
        for url in {listen, *flags["routes"].split(",")}:
            address = "/ip4/127.0.0.1/tcp/" + url.rpartition(":")[2]
            mesh += ["--listen" if url == listen else "--seed", address]
    env = {f"AETHER_NATS__{key}": value for key, value in settings.items() if value}
    node = Node(f"{folder}/server", *mesh, **env)
    node.ports["nats"] = int(flags["p"])
    return node


def report_ready(port: int) -> None:
    # The import is slow, and one test gives a server only half a second to listen.
    import http.server

    class Ready(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.path == "/varz" else 404)
            self.end_headers()

    http.server.HTTPServer(("127.0.0.1", port), Ready).serve_forever()


def main() -> None:
    flags = parse()
    folder = flags["sd"] or tempfile.mkdtemp()
    node = start_server(flags, folder)
    is_new = not Path(node.data).exists()
    with node.log.open("w") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    if os.fork():
        os.execve(node.command()[0], node.command(), os.environ | node.env)
    die_with_parent()
    node.ready()
    if flags["js"]:
        others = [Node(f"{folder}/{name}", "--seed", node.address).start() for name in "ab"]
        others = [other.ready() for other in others]
        if is_new:
            form_broker(node, *others)
    report_ready(int(flags["m"]))


main()
