#!/bin/sh
# Prints `link=yes` if the path is a symbolic link, even a dangling one.
: "${path?}"
[ ! -L "$path" ] || echo link=yes
