# shellcheck shell=sh
# `download URL FILE` fetches a URL with curl or wget. The file `-` is standard output.

download() {
  if command -v curl >/dev/null; then curl -fsSL --connect-timeout 15 --retry 3 -o "$2" -- "$1"
  elif command -v wget >/dev/null; then wget -nv -T 15 -t 4 -O "$2" -- "$1"
  else echo "neither curl nor wget is installed: give distribution.path instead of url" >&2; return 1; fi
}
