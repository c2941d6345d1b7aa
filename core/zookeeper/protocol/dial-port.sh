#!/bin/sh
# Opens a TCP connection with bash, nc or perl, and sends nothing.
# Prints `open=yes` or `error=REASON`, or nothing if none of these programs is installed.
: "${address?}" "${port?}"

export LC_ALL=C
try_connect() {
  code=0
  output=$(timeout 10 "$@" 2>&1 >/dev/null) || code=$?
  case $code in
    0) echo open=yes ;;
    124) echo "error=no answer within 10 s" ;;
    *) output=$(printf '%s\n' "$output" | head -n 1); echo "error=${output##*: }" ;;
  esac
}

# shellcheck disable=SC2016 # bash and perl expand these variables themselves
if command -v bash >/dev/null; then try_connect bash --norc -c 'exec 3<>"/dev/tcp/$1/$2"' bash "$address" "$port"
elif command -v nc >/dev/null; then try_connect nc -z -v -w 10 "$address" "$port" </dev/null
elif command -v perl >/dev/null; then
  try_connect perl -MIO::Socket -e 'IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => $ARGV[1]) or die "$@\n"' "$address" "$port"
fi
