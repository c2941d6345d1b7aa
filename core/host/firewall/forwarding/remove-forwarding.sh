#!/bin/sh
# Removes the keeper, the proxy, the rules and the files of a forwarding. Prints nothing.
. ./forwarding.sh

remove_with_keeper
