#!/bin/sh
# An old ss, as some hosts still have it (iproute2 before 4.7): it does not know -H. The lab's tests use /usr/bin/ss.
for option; do
  case $option in -*H*)
    echo "ss: invalid option -- 'H'" >&2
    exit 255
    ;;
  esac
done
exec /usr/bin/ss "$@"
