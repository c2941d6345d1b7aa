#!/bin/sh
# Prints the proxy's connections and recent clients, or nothing if no proxy runs. Fails if the proxy does not answer.
. ./forwarding.sh

! has_proxy || run_proxy_program clients
