# shellcheck shell=sh
# Functions that fetch the URL on standard input with curl or wget.
# The URL may have a password, so it must not become an argument, which every user of the host can read.

# Writes the content to standard output.
print_download() {
  if command -v curl >/dev/null; then run_curl --retry 3; else run_wget -t 4 -O -; fi
}

# continue_download FILE
# Makes one attempt to fetch what the file still lacks.
continue_download() {
  if ! command -v curl >/dev/null; then
    run_wget -t 1 -c -O "$1"
    return
  fi
  # curl's own --retry would discard what the failed attempt has received.
  http_status=$(run_curl -C - -o "$1" -w '%{http_code}')
  curl_exit_code=$?
  # The server cannot resume (33), or its file is no longer than ours (416), so the next attempt starts from the beginning.
  if [ "$curl_exit_code" = 33 ] || [ "$http_status" = 416 ]; then
    rm -f "$1"
    return 1
  fi
  return "$curl_exit_code"
}

# A transfer may be slow, but not stall.
run_curl() {
  sed 's/[\\"]/\\&/g; s/.*/url = "&"/' | curl -fsSL --globoff --connect-timeout 15 --speed-time 30 "$@" --config -
}

run_wget() {
  if command -v wget >/dev/null; then wget -nv -T 15 "$@" -i -
  else echo "neither curl nor wget is installed: give distribution.path instead of url" >&2; return 1; fi
}
