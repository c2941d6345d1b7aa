# shellcheck shell=sh disable=SC2034 # the paths are used by the scripts that include this file
# The paths of the systemd unit that closes a server's client port at boot (see closed.ts), for mark-closed.sh and
# unmark-closed.sh. The unit matters only at boot, so systemd is never told to reload.
: "${record?}"

units=/etc/systemd/system
# The unit is named after the file $record: pulumi-zookeeper-closed-2181.service.
unit=pulumi-zookeeper-${record##*/}.service
unit_file=$units/$unit
# This link enables the unit.
unit_link=$units/multi-user.target.wants/$unit
# The script that replaces the unit in each runlevel's directory. It runs after iptables (S08), and before the network (S10).
init_script=S09${unit%.service}
