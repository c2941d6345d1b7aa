#!/bin/sh
# Removes the files of a restart command that has ended. Prints nothing.
: "${directory?}"
rm -rf "$directory"
