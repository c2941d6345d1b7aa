#!/bin/sh
# Prints the host's name and, if it resolves, its fully qualified name.
hostname
hostname -f 2>/dev/null
true
