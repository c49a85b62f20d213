#!/bin/sh
# Another name for `aether testnet tour`, which scripts may know.
exec "${1:?usage: testnet/tour.sh PATH-OF-AETHER}" testnet tour
