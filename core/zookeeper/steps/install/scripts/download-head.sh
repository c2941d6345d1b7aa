#!/bin/sh
# Prints the first bytes of the URL on standard input as `head=BASE64` lines, and the downloader's messages as `error=` lines.
# The messages always include a complaint about the closed pipe, so they matter only if nothing was received.
. ./download.sh
: "${bytes?}"

# The data bypasses the outer pipe through descriptor 3, so that only the messages reach the last sed.
exec 3>&1
{ print_download | head -c "$bytes" | base64 | sed 's/^/head=/' >&3; } 2>&1 | sed 's/^/error=/'
