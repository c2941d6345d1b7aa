#!/bin/sh
# Removes the files of a restart command that has ended. Prints nothing.
: "${folder?}"
rm -rf "$folder"
