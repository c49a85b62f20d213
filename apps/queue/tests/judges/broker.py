"""Starts three nodes that form one broker, and has the judge that the argument names use them."""

import importlib
import sys

from nodes import Node, form_broker

# Only the last node asks for a password.
PASSWORD = {"AETHER_QUEUE__FAKTORY_PASSWORD": "sesame"}
PORTS = {"nats": 0, "faktory": 0, "beanstalkd": 0}

first = Node("node1").start(**PORTS).ready()
seed = ["--seed", first.address]
nodes = [first, Node("node2", *seed), Node("node3", *seed, **PASSWORD)]
form_broker(first, *[node.start(**PORTS).ready() for node in nodes[1:]])
importlib.import_module(sys.argv[1]).judge(nodes)
assert all(node.process.poll() is None for node in nodes), "a node has ended"
