# shellcheck shell=sh
# The JVM flag that suspends the expiry of containers and TTL znodes. This is the longest interval, 24.8 days, and a
# leader first checks that long after its election.

# shellcheck disable=SC2034 # used by the scripts that include this file
expiry_flag=-Dznode.container.checkIntervalMs=2147483647
