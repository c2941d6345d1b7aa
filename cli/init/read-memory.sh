#!/bin/sh
# Prints `memory=KIBIBYTES`, the host's total memory.

sed -n 's/^MemTotal: *\([0-9]*\).*/memory=\1/p' /proc/meminfo
