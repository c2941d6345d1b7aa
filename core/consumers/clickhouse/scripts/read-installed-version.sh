#!/bin/sh
# Prints the version line of the installed server binary, or nothing if there is none.
clickhouse-server --version 2>/dev/null | head -n 1
