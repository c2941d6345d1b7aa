# shellcheck shell=sh
# The paths of the unit that closes a client port at boot. It matters only then, so systemd is never told to reload.
: "${record?}"
units=/etc/systemd/system unit=pulumi-zookeeper-${record##*/}.service
# shellcheck disable=SC2034 # used by the scripts that include this file
unit_file=$units/$unit unit_link=$units/multi-user.target.wants/$unit
