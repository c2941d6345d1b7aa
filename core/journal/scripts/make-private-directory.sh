#!/bin/sh
# Creates a directory that only its owner can access. Missing parents get the default mode.
: "${path?}"

mkdir -p -m 0700 "$path"
