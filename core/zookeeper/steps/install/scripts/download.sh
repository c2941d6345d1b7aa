# shellcheck shell=sh
# `download FILE` fetches the URL on standard input with curl or wget. The file `-` is standard output.
# The URL may have a password, so it must not become an argument, which every user of the host can read.

download() {
  if command -v curl >/dev/null; then
    sed 's/[\\"]/\\&/g; s/.*/url = "&"/' | curl -fsSL --globoff --connect-timeout 15 --retry 3 -o "$1" --config -
  elif command -v wget >/dev/null; then wget -nv -T 15 -t 4 -O "$1" -i -
  else echo "neither curl nor wget is installed: give distribution.path instead of url" >&2; return 1; fi
}
