#!/bin/sh
# `mkdir -p "$@"`, without following untrusted links.
. ../safe-paths.sh

for path; do enter_dir "$path" create; done
