#!/bin/sh
# Prints `status=PATH` for the file `status` that a server keeps open in its data directory. This reveals the data
# directory without a query, which may need a password.
: "${pid?}"
find "/proc/$pid/fd" -lname '*/status' ! -lname '/proc/*' -printf 'status=%l\n' 2>/dev/null || :
