"""Judges the NATS listener of the program named by the argument. See run.sh."""

import asyncio
import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import nats
import nats.micro
from nats.errors import NoRespondersError
from nats.js.errors import ServiceUnavailableError

QUIET = 'CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true}\n'
# What a client sends, each on a new connection. Both servers must answer with the same bytes.
EXCHANGES = [
    "sub a 1\npub a 2\nhi\nunsub 1\npub a 0\n\n",
    'CONNECT {"echo":false}\nSUB a 1\nPUB a 0\n\n',
    QUIET + "SUB a.*  1\nSUB b 1\nPUB a.b  0\n\nPUB b 0\n\nPUB a.b.c 0\n\nPUB a..b 0\n\n",
    QUIET + "SUB\ta.>\tq\t1\nPUB a 0\n\nPUB a.b.c r 2\nhi\nPUB a.* 0\n\n",
    QUIET + "SUB a*b 1\nPUB axb 0\n\nPUB a*b 0\n\nSUB ü.名 2\nPUB ü.名 0\n\n",
    QUIET + "SUB a 1\nPUB a 0\n\nUNSUB 1 2\nPUB a 0\n\nPUB a 0\n\nUNSUB 7 \n",
    QUIET + "SUB a 1\nHPUB a r 24 26\nNATS/1.0\nA: 1\nA: 2\n\nhi\nHPUB a r 0 2\nhi\n",
    QUIET + "SUB _I.* 9\nPUB nobody _I.1 0\n\nPUB nobody 0\n\n",
    QUIET + "SUB a..b 1\nSUB >.a 2\n",
    QUIET + "HELLO\n",
    QUIET + "PUB a 1048577\n",
    QUIET + f"SUB a 1\nPUB a 1048576\n{'x' * 1048576}\n",
]


async def eventually(attempt):
    """Repeats an attempt until it gives something."""
    async with asyncio.timeout(60):
        while True:
            with contextlib.suppress(OSError, nats.errors.Error):
                if found := await attempt():
                    return found
            await asyncio.sleep(0.05)


def start(stack, log, command, env):
    with log.open("w") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, env=os.environ | env)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


async def launch(stack, name, command, pattern, **env):
    """Starts a server, and returns its process and the first match in its log."""
    log = Path(f"{name}.log")
    process = start(stack, log, command, env)

    async def find():
        return re.search(pattern, log.read_text())

    return process, (await eventually(find))[1]


async def node(stack, name, *flags, **env):
    """Starts a node, and returns its process, its NATS URL and its address in the mesh."""
    command = [sys.argv[1], "--data", name, "run", "--preset", "local", "--api", "127.0.0.1:0"]
    command += ["--nats", "127.0.0.1:0", *flags]
    process, banner = await launch(stack, name, command, r"(?s)\nnats +(.*)\ninterface ", **env)
    return process, banner.split()[0], re.search(r"/ip4/\S+", banner)[0]


async def exchange(url, text):
    reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(url).port)
    await reader.readline()
    writer.write((text + "PING\n").replace("\n", "\r\n").encode())
    heard = b""
    while not heard.endswith(b"PONG\r\n") and b"PONG\r\nINFO" not in heard:
        if not (more := await reader.read(1 << 16)):
            break
        heard += more
    writer.close()
    return heard.partition(b"PONG\r\n")[0]


async def compare(stack, our_url):
    command = ["nats-server", "-a", "127.0.0.1", "-p", "-1"]
    _, peer = await launch(stack, "peer", command, r"client connections on (\S+)\n")
    for text in EXCHANGES:
        ours, theirs = await exchange(our_url, text), await exchange(f"nats://{peer}", text)
        assert ours == theirs, f"{text[:200]!r}: {ours[:200]!r}, not {theirs[:200]!r}"
    print(f"{len(EXCHANGES)} exchanges are answered as by nats-server")


async def ignore(_):
    """Keeps the client from logging errors that are expected."""


async def use(nodes):
    urls = [url for _, url, _ in nodes]
    asker = await nats.connect(urls[0])
    options = {"dont_randomize": True, "reconnect_time_wait": 0.1, "error_cb": ignore}
    worker = await nats.connect(urls[1:], **options)

    async def shout(request):
        await request.respond(request.data.upper(), headers=request.headers)

    service = await nats.micro.add_service(worker, name="words", version="1.0.0")
    await service.add_endpoint(name="shout", handler=shout)
    large = b"x" * 1_000_000
    reply = await eventually(lambda: asker.request("shout", large, 10, headers={"A": "b"}))
    assert (reply.data, reply.headers) == (large.upper(), {"A": "b"})
    assert json.loads((await asker.request("$SRV.INFO", timeout=10)).data)["name"] == "words"
    for call, error in [
        (asker.request("nobody", timeout=10), NoRespondersError),
        (asker.jetstream().add_stream(name="orders"), ServiceUnavailableError),
    ]:
        with contextlib.suppress(error):
            raise AssertionError(await call)
    print("a service answers through another node")

    nodes[1][0].kill()
    assert (await eventually(lambda: asker.request("shout", b"again"))).data == b"AGAIN"
    assert worker.connected_url.port == urlsplit(urls[2]).port
    print("and through a third, after its own was killed")
    await asyncio.gather(asker.drain(), worker.drain())


async def guard(stack):
    settings = {"CREDENTIALS": "shop:a:b", "CERTIFICATE": "certificate.pem", "KEY": "key.pem"}
    env = {f"AETHER_NATS__{key}": value for key, value in settings.items()}
    _, url, _ = await node(stack, "guarded", **env)
    options = {"tls": ssl.create_default_context(cafile="certificate.pem"), "user": "shop"}
    await (await nats.connect(url, password="a:b", **options)).close()
    try:
        await nats.connect(url, password="a", allow_reconnect=False, error_cb=ignore, **options)
    except nats.errors.Error as error:
        assert "Authorization Violation" in str(error), error
    else:
        raise AssertionError("a wrong password was taken")
    print("TLS and a password protect a listener")


async def main():
    with contextlib.ExitStack() as stack:
        first = await node(stack, "first")
        others = [await node(stack, name, "--seed", first[2]) for name in ["second", "third"]]
        await compare(stack, first[1])
        await use([first, *others])
        await guard(stack)


asyncio.run(main())
