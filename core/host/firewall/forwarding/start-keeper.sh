#!/bin/sh
# Installs the keeper, whose text is on standard input, starts it, and waits up to 10 s for it and its proxy.
# Prints nothing.
. ./forwarding.sh

set -e
# shellcheck disable=SC2317 # called through with_lock
stop_hung_proxy() {
  if ! has_proxy || is_proxy_answering; then return; fi
  # The probe itself may have failed, so it is repeated once it is known to work.
  try_new_proxy || return
  is_proxy_answering || stop_proxy
}
record_python
write_durably "$state/keeper"
with_lock stop_hung_proxy
if [ -d /run/systemd/system ]; then
  write_durably "$unit_file" <<EOF
[Unit]
Description=Forwards port $port to the other ZooKeeper ensemble (pulumi-zookeeper)
After=network-online.target
Wants=network-online.target
RequiresMountsFor=$state

[Service]
ExecStart=/bin/sh $state/keeper
Restart=always
RestartSec=1
StartLimitInterval=0
RestartPreventExitStatus=3
SuccessExitStatus=3

[Install]
WantedBy=multi-user.target
EOF
  systemctl enable --quiet "$unit"
  systemctl start "$unit"
  flush_paths /etc/systemd/system /etc/systemd/system/multi-user.target.wants
else
  # Read from standard input, so that the keeper has no arguments for `pkill -f zookeeper` to match.
  setsid sh <"$state/keeper" >/dev/null 2>&1 &
fi
for _ in $(seq 200); do ! { has_keeper && has_proxy; } || break; sleep 0.05; done
has_keeper || { echo "the keeper of the forwarding has not started" >&2; exit 1; }
# The keeper's errors are lost, so its work is repeated here.
with_lock reconcile
