"""Everyday use by the official clients. What goes in at one node comes out at another."""

import asyncio
import json
import logging
import multiprocessing
import os
import signal
import subprocess
from pathlib import Path

import greenstalk
import nats
import pyfaktory
from nats.js import api, errors
from pyfaktory.util.exceptions import FaktroyWorkProtocolError
from pytest import raises

from nodes import Node, until


async def streams(one, two, three) -> None:
    await one.add_stream(name="orders", subjects=["orders.*"])
    acks = [await two.publish(f"orders.{n % 2}", b"%d" % n) for n in range(10)]
    assert [ack.seq for ack in acks] == list(range(1, 11))
    headers = {"Nats-Msg-Id": "once"}
    assert not (await one.publish("orders.0", b"10", headers=headers)).duplicate
    assert (await three.publish("orders.0", b"10", headers=headers)).duplicate

    left = await three.pull_subscribe("orders.1", "odd")
    right = await one.pull_subscribe("orders.1", "odd")
    first, second = await left.fetch(2, 10)
    await first.ack_sync()
    rest = await right.fetch(3, 10)
    await second.nak()
    rest += await right.fetch(1, 10)
    assert [it.data for it in rest] == [b"5", b"7", b"9", b"3"]
    assert rest[-1].metadata.num_delivered == 2
    await asyncio.gather(*[it.ack_sync() for it in rest])
    info = await two.consumer_info("orders", "odd")
    assert (info.num_pending, info.num_ack_pending) == (0, 0), info

    for options in [{"ordered_consumer": True}, {"durable": "pushed"}, {"queue": "group"}]:
        pushed = await two.subscribe("orders.*", **options)
        assert [int((await pushed.next_msg(10)).data) for _ in range(11)] == list(range(11))
    print("nats-py: streams, and pull, push and ordered consumers")


async def stores(one, two, three) -> None:
    writer = await one.create_key_value(bucket="flags", history=3)
    reader, watch = await two.key_value("flags"), await (await three.key_value("flags")).watchall()
    assert await watch.updates(10) is None
    revision = await writer.create("a", b"1")
    with raises(errors.KeyWrongLastSequenceError):
        await reader.create("a", b"2")
    await reader.update("a", b"2", last=revision)
    assert (await writer.get("a")).value == b"2"
    assert await reader.keys() == ["a"]
    await writer.delete("a")
    with raises(errors.KeyNotFoundError):
        await reader.get("a")
    assert [(await watch.updates(10)).operation for _ in range(3)] == [None, None, "DEL"]
    assert [entry.value for entry in await reader.history("a")] == [b"1", b"2", b""]

    data = os.urandom(3_000_000)
    writer = await one.create_object_store("files", config=api.ObjectStoreConfig())
    await writer.put("large", data)
    reader = await three.object_store("files")
    assert (await reader.get("large")).data == data
    assert [it.name for it in await reader.list()] == ["large"]
    await reader.delete("large")
    with raises(errors.ObjectNotFoundError):
        await writer.get("large")
    print("nats-py: keys, watches and objects")


async def jetstream(nodes: list[Node]) -> None:
    clients = [await nats.connect(node.url) for node in nodes]
    for scenario in (streams, stores):
        await scenario(*[client.jetstream(timeout=20) for client in clients])
    await asyncio.gather(*[client.close() for client in clients])


def beanstalkd(nodes: list[Node]) -> None:
    addresses = [("127.0.0.1", node.ports["beanstalkd"]) for node in nodes]
    producer, one, two = [greenstalk.Client(it, use="mail", watch="mail") for it in addresses]
    late, urgent = producer.put("late", delay=1), producer.put("urgent", priority=0)
    job = one.reserve(10)
    assert (job.id, job.body, two.stats_job(job)["state"]) == (urgent, "urgent", "reserved")
    with raises(greenstalk.NotFoundError):
        two.delete(job)
    one.bury(job)
    assert two.reserve(10).id == late
    two.delete(late)
    assert producer.kick(5) == 1
    assert two.reserve(10).id == urgent
    # A job becomes ready again when the client that holds it disconnects.
    two.close()
    one.delete(one.reserve(10))
    with raises(greenstalk.TimedOutError):
        one.reserve(0)
    assert producer.stats_tube("mail")["total-jobs"] == 2
    assert producer.stats()["current-jobs-ready"] == 0
    print("greenstalk: priorities, delays, burial and hanging up")


def note(word: str) -> None:
    Path(f"{word}.done").touch()


def faktory(nodes: list[Node]) -> None:
    urls = [f"tcp://:sesame@127.0.0.1:{node.ports['faktory']}" for node in nodes]
    with raises(FaktroyWorkProtocolError, match="Invalid password"):
        pyfaktory.Client(urls[2].replace("sesame", "barley")).connect()
    with pyfaktory.Client(urls[2]) as client:
        producer = pyfaktory.Producer(client)
        producer.push(pyfaktory.Job(jobtype="note", args=["single"], queue="py"))
        jobs = [pyfaktory.Job(jobtype="note", args=args, queue="py") for args in (["bulk"], [])]
        producer.push_bulk(jobs)
        assert client.info()["faktory"]["queues"]["py"] == 3

        worker = multiprocessing.Process(target=work, args=[urls[0]])
        worker.start()
        try:
            until(lambda: Path("single.done").exists() and Path("bulk.done").exists())
            until(lambda: client.info()["faktory"]["total_failures"] == 1)
        finally:
            os.killpg(worker.pid, signal.SIGKILL)
        client.queue_remove(["py"])
    print("pyfaktory: a password, single and bulk pushes, work and failure")


def work(url: str) -> None:
    os.setpgrp()
    logging.disable()
    with pyfaktory.Client(url, role="consumer") as client:
        consumer = pyfaktory.Consumer(client, queues=["py"], concurrency=1)
        consumer.register("note", note)
        consumer.run()


def judge(nodes: list[Node]) -> None:
    asyncio.run(jetstream(nodes))
    beanstalkd(nodes)
    faktory(nodes)
    ports = json.dumps([node.ports for node in nodes])
    subprocess.run(["node", Path(__file__).with_name("use.cjs"), ports], check=True, timeout=120)
