#!/bin/sh
# Prints the version line of the installed server binary, or nothing if there is none.
. ../../../host/run-as.sh

# choose_user picks an unprivileged user if somebody other than root could have replaced the binary.
run_as "$(choose_user print_program_risks clickhouse-server)" clickhouse-server --version 2>/dev/null | head -n 1
