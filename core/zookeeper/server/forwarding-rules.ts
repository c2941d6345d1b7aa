/**
 * Port forwarding: a host whose server is stopped sends its client port on to a server of the other ensemble, with DNAT
 * and masquerading in nftables. A client that knows only the old addresses reconnects there, and keeps its session.
 *
 * For that, the kernel has to route. On interfaces where it did not before, it must route nothing else. Our table drops
 * the rest. So do routing rules, which stay if somebody flushes the firewall.
 *
 * A keeper puts everything back within a second, after a reload of the firewall. With systemd, also after a reboot.
 * We reach the host's own server at {@link RESERVED_ADDRESS}, which is not forwarded.
 */
import { STATE_FOLDER } from "../../journal/folder";
import type { Endpoint, Held, Host } from "../../host/contract";
import { look } from "../../host/look";
import { RESERVED_ADDRESS } from "../protocol/srvr";

/** Ports of a host, and where they lead. `port` names the forwarding. */
export interface Forwarding extends Endpoint<Host> {
  readonly toAddress: string;
  readonly pairs: readonly (readonly [from: number, to: number])[];
}

/**
 * - `kept`: it forwards, and a keeper runs.
 * - `unkept`: it forwards, or should, and no keeper runs.
 * - `left`: it takes no new connections, but is not removed.
 */
export type ForwardingState = "kept" | "unkept" | "left" | "none";

/** Seconds for which the host remembers a connection, and an address, after its last request. */
const REMEMBERS = { connection: 600, address: 7 * 86_400 };

const UNIT = "pulumi-zookeeper-forward-$port.service";
const UNIT_FILE = `/etc/systemd/system/${UNIT}`;

/** $1 port. The file `on` says where it leads. `routes` and `localnet` name the interfaces whose settings we have changed. */
const TOOLS = `
PATH=$PATH:/usr/sbin:/sbin
port=$1
table=pulumi_zookeeper_forward_$port
state=${STATE_FOLDER}/forward-$port run=/run/pulumi-zookeeper/forward-$port conf=/proc/sys/net/ipv4/conf
locked() { mkdir -p "$run" && { flock 8 && "$@"; } 8>>"$run/lock"; }
# dash reads byte by byte, and these files end after the first read.
is_zero() { value=; read -r value <"$1"; [ "$value" = 0 ]; }
resolve() {
  case $1 in *[!0-9.]*) getent ahostsv4 "$1" | awk 'NR == 1 { print $1 }' ;; *) echo "$1" ;; esac | grep . ||
    { echo "$1 has no IPv4 address" >&2; return 1; }
}
not_routing() {
  for setting in "$conf"/*/forwarding; do
    name=\${setting%/*} name=\${name##*/}
    case $name in all | default | lo) ;; *) ! is_zero "$setting" || echo "$name" ;; esac
  done
}
note() { [ -z "$2" ] || echo "$2" >>"$run/$1"; [ ! -e "$run/$1" ] || sort -u "$run/$1"; }
on_each() { for name in $1; do echo "iifname \\"$name\\" $2"; done; }
drop_routing_rules() {
  for name in $1; do
    for order in 32760 32760 32761; do ip rule del pref "$order" iif "$name" 2>/dev/null; done
  done
  true
}
on_each_port() {
  for pair in $pairs; do
    from=\${pair%:*} to=\${pair#*:} ours="ip daddr $address tcp dport \${pair#*:} ct status dnat ct original proto-dst \${pair%:*}"
    "$1"
  done
}
send_on() { echo "ip daddr != ${RESERVED_ADDRESS} tcp dport $from tcp flags & (syn | ack) == syn fib daddr type local dnat to $address:$to"; }
masquerade() { echo "$ours masquerade"; }
# A request begins with a zero byte, or with 23 in TLS, and a four-letter word does not. Its header has time stamps, or no options.
count() { for byte in 0 23; do printf '%s\\n' "$ours tcp doff 8 @th,256,8 $byte jump remember" "$ours tcp doff 5 @th,160,8 $byte jump remember"; done; }
forward() {
  address=$1 pairs=$2
  routes=$(note routes "$(not_routing)")
  way=$(ip -o route get "$1" | sed 's/.* dev \\([^ ]*\\).*/\\1/')
  localnet=$(note localnet "$(! is_zero "$conf/$way/route_localnet" || echo "$way")")
  nft -f - <<EOF || return 1
table ip $table
delete table ip $table
table ip $table {
  set connections { type ipv4_addr . inet_service; flags dynamic, timeout; timeout ${REMEMBERS.connection}s; size 65535; }
  set addresses { type ipv4_addr; flags dynamic, timeout; timeout ${REMEMBERS.address}s; size 65535; }
  chain send_on {
    $(on_each_port send_on)
  }
  chain prerouting { type nat hook prerouting priority -110; jump send_on; }
  chain output { type nat hook output priority -110; jump send_on; }
  chain input { type nat hook input priority 100; }
  chain postrouting {
    type nat hook postrouting priority 90
    $(on_each_port masquerade)
  }
  chain remember { update @connections { ip saddr . tcp sport }; update @addresses { ip saddr }; }
  chain count {
    type filter hook postrouting priority 0
    $(on_each_port count)
  }
  chain no_router {
    type filter hook forward priority -10
    # Whatever the port: a trial may run beside a table that an interrupted rollback has left.
    meta l4proto tcp ct status dnat ip daddr $address accept
    meta l4proto tcp ct status dnat ip saddr $address accept
    $(on_each "$routes" drop)
  }
  chain no_loopback {
    type filter hook prerouting priority -300
    $(on_each "$localnet" "ip daddr 127.0.0.0/8 drop")
    $(on_each "$localnet" "ip saddr 127.0.0.0/8 drop")
  }
}
EOF
  for name in $routes; do
    [ -d "$conf/$name" ] || continue
    for rule in "32760 to $1 lookup main" "32760 from $1 lookup main" "32761 prohibit"; do
      # shellcheck disable=SC2086 # its words
      said=$(LC_ALL=C ip rule add iif "$name" pref $rule 2>&1) || case $said in *"File exists") ;; *) echo "$said" >&2; return 1 ;; esac
    done
    echo 1 >"$conf/$name/forwarding" || return 1
  done
  for name in $localnet; do echo 1 >"$conf/$name/route_localnet" || return 1; done
}
sends_on() { nft list chain ip "$table" send_on 2>/dev/null | grep -q dnat; }
has_table() { nft list chain ip "$table" send_on >/dev/null 2>&1; }
has_keeper() { [ -e "$run/keeper" ] && ! flock -n "$run/keeper" true; }
stop_sending() { [ ! -e "$state/on" ] || { rm "$state/on" && sync "$state"; } || return 1; ! has_table || nft flush chain ip "$table" send_on; }
remove() {
  stop_sending || return 1
  routes=$(note routes "")
  # If all interfaces route by now, somebody wants that.
  for name in $routes; do ! is_zero "$conf/all/forwarding" || [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/forwarding"; done
  for name in $(note localnet ""); do [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/route_localnet"; done
  drop_routing_rules "$routes"
  ! has_table || nft delete table ip "$table" || return 1
  rm -rf "$state" "$run"
}`;

/** $2 address $3 the pairs of ports, such as `2181:2181 2281:2281`. */
const BEGIN = `
${TOOLS}
begin() { address=$(resolve "$1") && mkdir -p "$state" && echo "$address $2" >"$state/on" && forward "$address" "$2"; }
locked begin "$2" "$3"`;

/** It ends with 3 once the port is no longer to be forwarded. */
const KEEPER = `
${TOOLS}
mend() { read -r address pairs <"$state/on" && { { sends_on && [ -z "$(not_routing)" ]; } || forward "$address" "$pairs"; }; }
[ -e "$state/on" ] && mkdir -p "$run" && exec 7>>"$run/keeper" && flock -w 5 7 || exit 3
while [ -e "$state/on" ]; do locked mend 7>&-; sleep 1 7>&-; done
exit 3`;

/** Reads the keeper's text. Without systemd, the keeper gets no arguments that `pkill -f zookeeper` would find. */
const KEEP = `
${TOOLS}
set -e
{ echo "set -- $port"; cat; } >"$state/.keeper" && mv "$state/.keeper" "$state/keeper"
if [ -d /run/systemd/system ]; then
  cat >"${UNIT_FILE}" <<EOF
[Unit]
Description=Forwards port $port to the other ZooKeeper ensemble (pulumi-zookeeper)
After=network-online.target
Wants=network-online.target

[Service]
ExecStart=/bin/sh $state/keeper
Restart=always
RestartSec=1
RestartPreventExitStatus=3
SuccessExitStatus=3

[Install]
WantedBy=multi-user.target
EOF
  systemctl enable --quiet --now "${UNIT}"
  sync -f /etc/systemd/system
else
  setsid sh <"$state/keeper" >/dev/null 2>&1 &
fi
sync -f "$state"
for _ in $(seq 200); do ! has_keeper || exit 0; sleep 0.05; done`;

const REMOVE = `
${TOOLS}
locked stop_sending || exit 1
if [ -e "${UNIT_FILE}" ]; then
  systemctl disable --quiet --now "${UNIT}" && rm "${UNIT_FILE}" && systemctl daemon-reload || exit 1
fi
[ ! -e "$run/keeper" ] || flock -w 10 "$run/keeper" true
locked remove`;

const STATE = `
${TOOLS}
if [ -e "$state/on" ]; then if has_keeper && sends_on; then echo state=kept; else echo state=unkept; fi
elif [ -e "$state" ] || [ -e "${UNIT_FILE}" ] || has_table; then echo state=left
else echo state=none
fi`;

/** Forwards until its input ends, or is silent for 30 s. Its first line is `ready`, or why not. */
const FOR_A_MOMENT = `
${TOOLS}
trap '' HUP PIPE TERM
if said=$({ address=$(resolve "$2") && locked forward "$address" "$3"; } 2>&1); then echo ready; else echo "\${said:-no reason given}"; fi
while [ -n "$(timeout 30 head -c 1)" ]; do :; done
locked remove`;

function argsOf({ port, toAddress, pairs }: Forwarding): string[] {
  return [String(port), toAddress, pairs.map((pair) => pair.join(":")).join(" ")];
}

export async function beginForwarding(forwarding: Forwarding): Promise<void> {
  await forwarding.host.script(BEGIN, argsOf(forwarding));
}

/** Starts the keeper. Call this after {@link beginForwarding}. */
export async function keepForwarding({ host, port }: Endpoint<Host>): Promise<void> {
  await host.script(KEEP, [String(port)], { stdin: KEEPER });
}

/** New connections reach the host itself again. Those that are forwarded stay so, and can be told that they have ended. */
export async function stopForwarding({ host, port }: Endpoint<Host>): Promise<void> {
  await host.script(`${TOOLS}\n[ ! -e "$state" ] || locked stop_sending`, [String(port)]);
}

/** Leaves nothing behind. */
export async function removeForwarding({ host, port }: Endpoint<Host>): Promise<void> {
  await host.script(REMOVE, [String(port)]);
}

export async function forwardingOf({ host, port }: Endpoint<Host>): Promise<ForwardingState> {
  return (await look(host, STATE, { args: [String(port)] }))("state")[0] as ForwardingState;
}

export function isOn(state: ForwardingState): boolean {
  return state === "kept" || state === "unkept";
}

/** For a trial. It is removed when it is released, or when this process dies. */
export function forwardForAMoment(forwarding: Forwarding): Promise<Held> {
  return forwarding.host.hold(["sh", "-c", FOR_A_MOMENT, "sh", ...argsOf(forwarding)]);
}

/** Somebody who has sent a request through the host. Without a port, it stands for all connections of that address. */
export interface Seen {
  readonly address: string;
  readonly port?: number;
  readonly secondsAgo: number;
}

const SEEN = `
${TOOLS}
has_table || exit 0
for set in connections addresses; do
  listed=$(nft -n list set ip "$table" "$set") || exit 1
  echo "$listed" | sed 's/[{}]/,/g' | tr , '\\n' | sed -n "s/^[[:space:]]*\\([0-9].* expires .*\\)/$set=\\1/p"
done`;

/** The host forgets them when it reboots, and when its firewall is reloaded. */
export async function readSeen({ host, port }: Endpoint<Host>): Promise<Seen[]> {
  const found = await look(host, SEEN, { args: [String(port)] });
  return [...found("connections"), ...found("addresses")].map(parseSeen);
}

const UNITS: Readonly<Record<string, number>> = { d: 86_400, h: 3_600, m: 60, s: 1, ms: 0.001 };

/** `192.0.2.7 . 43210 timeout 10m expires 9m58s12ms` */
export function parseSeen(element: string): Seen {
  const [, address = "", port, expires = ""] = /^([\d.]+)(?: \. (\d+))?.* expires (\w+)/.exec(element) ?? [];
  const left = [...expires.matchAll(/(\d+)(ms|[dhms]?)/g)].reduce(
    (sum, [, count, unit = ""]) => sum + Number(count) * (UNITS[unit] ?? 1),
    0,
  );
  return port === undefined
    ? { address, secondsAgo: REMEMBERS.address - left }
    : { address, port: Number(port), secondsAgo: REMEMBERS.connection - left };
}
