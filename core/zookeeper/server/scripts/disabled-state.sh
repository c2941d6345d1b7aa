# shellcheck shell=sh
# Definitions shared by the scripts that disable and enable a server. disable.ts explains the mechanism.
. ../data/data-directory.sh
: "${data_dir?}" "${data_log_dir?}"
# The timestamp is for `touch -t`. File systems with 32-bit timestamps end in January 2038.
# shellcheck disable=SC2034 # used by the scripts that include this file
RENAMED_MYID=myid.stopped-by-pulumi-zookeeper.rename-to-myid-to-start FUTURE_TIMESTAMP=203801010000 logs=$data_log_dir/$VERSION_DIR
is_real() { [ -e "$1" ] && ! [ -L "$1" ]; }
# ZooKeeper skips an empty log, which a full disk or a power failure may leave.
is_notice() { [ -s "$1" ] && ! [ -L "$1" ]; }
