# shellcheck shell=sh
# `holds_files PATH` tests whether a path is a file or has a file below it. A mount point stays when its data is removed,
# so a directory counts as removed once it holds no file.

holds_files() { [ -n "$(find "$1" ! -type d -print -quit 2>/dev/null)" ]; }
