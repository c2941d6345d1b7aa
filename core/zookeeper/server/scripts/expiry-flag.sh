# shellcheck shell=sh
# The JVM flag that suspends the expiry of containers and TTL znodes. It sets the longest possible check interval, 24.8
# days, and a leader makes its first check one interval after its election.

# shellcheck disable=SC2034 # used by the scripts that include this file
expiry_flag=-Dznode.container.checkIntervalMs=2147483647
