#!/bin/sh
# Imitates ss from iproute2 before 4.7, which some hosts still have and which rejects -H. The lab's tests use
# /usr/bin/ss.
for option; do
  case $option in -*H*)
    echo "ss: invalid option -- 'H'" >&2
    exit 255
    ;;
  esac
done
exec /usr/bin/ss "$@"
