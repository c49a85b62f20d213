"""Steady work while each node in turn is killed and restarted.

Clients must go on by themselves. All that was confirmed must be delivered, and what is sent again
under the same id must be stored once.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import signal
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import greenstalk
import nats
import pyfaktory
from pyfaktory.util.exceptions import FaktroyWorkProtocolError

from nodes import Node, spawn, until

NAMES = ["py", "js", "faktory", "beanstalkd"]
NATS_ERRORS = (nats.errors.Error, TimeoutError)
LOST = (OSError, greenstalk.InternalError, FaktroyWorkProtocolError)
LOG = Path("steady.log")
# The ids that have reached each step, by step and name.
steps: dict[tuple[str, str], set[int]] = defaultdict(set)
enough = threading.Event()


def seen(step: str, name: str) -> set[int]:
    lines = [line.split() for line in LOG.read_text().split("\n")[:-1]]
    return steps[step, name] | {int(it[2]) for it in lines if it[:2] == [step, name]}


def numbers(name: str):
    """Yields the ids of a producer, until there are enough."""
    yield from itertools.takewhile(lambda _: not enough.is_set(), itertools.count())
    steps["end", name].add(0)


async def connect(nodes: list[Node]):
    options = {"dont_randomize": True, "reconnect_time_wait": 0.1, "max_reconnect_attempts": -1}
    return (await nats.connect([node.url for node in nodes], **options)).jetstream()


async def prepare(nodes: list[Node]) -> None:
    js = await connect(nodes)
    for name in ("py", "js"):
        await js.add_stream(name=name, duplicate_window=3600)
        await js.add_consumer(name, durable_name="worker", ack_policy="explicit", ack_wait=2)


async def publish(nodes: list[Node]) -> None:
    js = await connect(nodes)
    for number in numbers("py"):
        while number not in steps["sent", "py"]:
            with contextlib.suppress(*NATS_ERRORS):
                await js.publish("py", b"%d" % number, 2, headers={"Nats-Msg-Id": str(number)})
                steps["sent", "py"].add(number)
            await asyncio.sleep(0.02)


async def consume(nodes: list[Node]) -> None:
    pulls = await (await connect(nodes[::-1])).pull_subscribe_bind("worker", "py")
    while True:
        with contextlib.suppress(*NATS_ERRORS):
            for message in await pulls.fetch(1, 1):
                steps["got", "py"].add(int(message.data))
                await message.ack_sync()


def client_of(nodes: list[Node], name: str, open_at: Callable) -> Callable:
    """Returns a function that runs an action on a client, at the next node if one fails."""
    ports, client = itertools.cycle([node.ports[name] for node in nodes]), None

    def run(action: Callable):
        nonlocal client
        while True:
            try:
                client = client or open_at(next(ports))
                return action(client)
            except LOST:
                client = None
                time.sleep(0.1)

    return run


def faktory(port: int) -> pyfaktory.Client:
    client = pyfaktory.Client(f"tcp://:sesame@127.0.0.1:{port}")
    client.connect()
    return client


def beanstalkd(port: int) -> greenstalk.Client:
    return greenstalk.Client(("127.0.0.1", port))


def push(run: Callable, queue: str, number: int) -> None:
    names = {"jid": f"{queue}-{number:08}", "jobtype": "note", "queue": queue}
    job = pyfaktory.Job(**names, args=[number], reserve_for=60)
    # The client's minimum reservation would delay a job too long after its worker is killed.
    job.reserve_for = 2
    run(lambda client: pyfaktory.Producer(client).push(job))


def push_jobs(nodes: list[Node]) -> None:
    run = client_of(nodes, "faktory", faktory)
    for number in numbers("faktory"):
        # Nobody works on the second queue, so that its jobs can be counted.
        for queue in ("worked", "kept", "kept"):
            push(run, queue, number)
        steps["sent", "faktory"].add(number)
        time.sleep(0.02)


def put_jobs(nodes: list[Node]) -> None:
    run = client_of(nodes, "beanstalkd", beanstalkd)
    for _ in numbers("beanstalkd"):
        number = run(lambda client: client.put("job", ttr=3))
        assert number not in steps["sent", "beanstalkd"], f"two jobs have the id {number}"
        steps["sent", "beanstalkd"].add(number)
        time.sleep(0.02)


def take_jobs(nodes: list[Node]) -> None:
    def take(client: greenstalk.Client) -> None:
        with contextlib.suppress(greenstalk.TimedOutError, greenstalk.NotFoundError):
            job = client.reserve(1)
            assert job.id not in steps["deleted", "beanstalkd"], f"job {job.id} came back"
            steps["got", "beanstalkd"].add(job.id)
            client.delete(job)
            steps["deleted", "beanstalkd"].add(job.id)

    run = client_of(nodes[::-1], "beanstalkd", beanstalkd)
    while True:
        run(take)


def progress() -> float:
    """Waits until each client has done some more, and returns the seconds that it took."""
    began = time.monotonic()
    counts = {key: len(seen(*key)) for key in itertools.product(["sent", "got"], NAMES)}
    for key, count in counts.items():
        until(lambda key=key, count=count: len(seen(*key)) >= count + 20, key)
    return time.monotonic() - began


async def check_streams(nodes: list[Node]) -> None:
    for node, name in itertools.product(nodes, ["py", "js"]):
        js, count = await connect([node]), len(seen("sent", name))
        assert (await js.stream_info(name)).state.messages == count
        stored = await js.subscribe(name, ordered_consumer=True)
        assert [int((await stored.next_msg(10)).data) for _ in range(count)] == list(range(count))


def judge(nodes: list[Node]) -> None:
    logging.disable()
    asyncio.run(prepare(nodes))
    ports = json.dumps([node.ports for node in nodes])
    script = spawn(["node", str(Path(__file__).with_name("steady.cjs")), ports], LOG, {})
    works = [push_jobs, put_jobs, take_jobs]
    works += [lambda it: asyncio.run(publish(it)), lambda it: asyncio.run(consume(it))]
    failures = []
    threading.excepthook = lambda it: (failures.append(it), threading.__excepthook__(it))
    for work in works:
        threading.Thread(target=work, args=[nodes], daemon=True).start()
    progress()
    for node in nodes:
        node.kill()
        print(f"all clients work on, {progress():.1f} s after {node.data} was killed")
        node.log.rename(f"{node.data}-killed.log")
        node.start().ready()
        progress()

    enough.set()
    script.send_signal(signal.SIGUSR2)
    for name in NAMES:
        until(lambda name=name: seen("end", name), f"the last message of {name}")
        until(lambda name=name: seen("sent", name) <= seen("got", name), f"all of {name}")
    asyncio.run(check_streams(nodes))
    for n, node in enumerate(nodes):
        run = client_of([node], "faktory", faktory)
        sizes = run(pyfaktory.Client.info)["faktory"]["queues"]
        assert sizes["kept"] == len(seen("sent", "faktory")), sizes
        push(run, f"node{n}", -1 - n)
    until(lambda: {-1, -2, -3} <= seen("got", "faktory"), "each worker to be back at its node")
    assert not failures, "a client has failed"
    counts = ", ".join(f"{name} {len(seen('sent', name))}" for name in NAMES)
    print(f"nothing is lost or stored twice: {counts}")
