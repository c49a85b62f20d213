"""Prints the addresses of a name, as the server on a port of the loopback address has them."""

import sys

import dns.resolver

resolver = dns.resolver.Resolver(configure=False)
resolver.port = int(sys.argv[1])
resolver.nameservers = ["127.0.0.1"]
for record in resolver.resolve(sys.argv[2], "A"):
    print(record)
