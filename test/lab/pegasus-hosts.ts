/**
 * Puts the Pegasus stand-in (test/lab/pegasus) on its own hosts, laid out as in Pegasus's deployment guide: the server and
 * config.ini in /pegasus/bin, the separate package with the shell in /pegasus/tools, and addresses in `server_list`. Paths and
 * commands are those that docs/guides/pegasus.md and the examples print.
 *
 * config.ini shortens the lease to 3 s and the grace period to 4 s, so that waits of half a minute on a real cluster
 * take seconds. Without a supervisor, a server that exits stays down until it is started again; the reason for the exit
 * is in /pegasus/bin/stdout.log.
 */
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { readDocumentedYaml } from "../documents";
import type { Disk } from "./disk";
import * as layout from "./layout";
import { callServer, type Calls, type Reply } from "./pegasus/server/protocol";
import { pollUntil } from "./wait";

export const PEGASUS_HOME = "/pegasus";
export const PEGASUS_CONFIG = `${PEGASUS_HOME}/bin/config.ini`;
export const PEGASUS_GUIDE = "docs/guides/pegasus.md";
export const PEGASUS_TOOLS = `${PEGASUS_HOME}/tools`;
export const PEGASUS_SERVICE = "/usr/local/bin/pegasus-service";
export const PEGASUS_ROOT = "/pegasus/lab";
/** Seeds the Pegasus shell's pseudo-random choice of which meta server to contact. */
export const SHELL_SEED = process.env.PULUMI_ZOOKEEPER_LAB_SEED ?? "1";
const LAB_TIMERS = {
  fd_check_interval_seconds: 0.25,
  fd_beacon_interval_seconds: 0.5,
  fd_lease_seconds: 3,
  fd_grace_seconds: 4,
  config_sync_interval_ms: 1000,
  lb_interval_ms: 500,
  next_meta_after_ms: 170,
};
/** The table that the lab creates once a meta leads, in addition to the default tables `stat` and `temp`. */
const TABLE = { name: "t1", partitions: 4, replicas: 3, envs: { "rocksdb.usage_scenario": "normal" } };
/** Errors that do not come from the leader. A meta answers `ERR_HANDLER_NOT_FOUND` until it has started. */
const NOT_LEADING_ERRORS = [
  "ERR_NETWORK_FAILURE",
  "ERR_TIMEOUT",
  "ERR_HANDLER_NOT_FOUND",
  "ERR_FORWARD_TO_OTHERS",
];

export function installPegasus(
  disk: Disk,
  spec: layout.HostSpec,
  allHosts: readonly layout.HostSpec[],
): void {
  const role = spec.role === "pegasus-meta" ? "meta" : "replica";
  const bin = join(__dirname, "pegasus/bin");
  disk.makeDirectory(`${PEGASUS_HOME}/bin`);
  symlinkSync(join(bin, "pegasus_server"), disk.resolvePath(`${PEGASUS_HOME}/bin/pegasus_server`));
  const runScript = readFileSync(join(bin, "run.sh"), "utf8").replace(/^code=.*/m, `code='${bin}'`);
  disk.write(`${PEGASUS_TOOLS}/run.sh`, runScript, 0o755);
  disk.write(PEGASUS_CONFIG, renderConfigIni(allHosts));
  disk.write(`${PEGASUS_TOOLS}/src/shell/config.ini`, SHELL_CONFIG);
  disk.write(PEGASUS_SERVICE, SERVICE_SCRIPT.replaceAll("@ROLE@", role), 0o755);
  for (const verb of ["start", "stop"])
    disk.write(`/usr/local/bin/${verb}-${role}`, `#!/bin/sh\nexec ${PEGASUS_SERVICE} ${verb}\n`, 0o755);
  disk.addBootScript(
    "pegasus",
    role === "meta" ? META_BOOT_SCRIPT : `#!/bin/sh\nexec ${PEGASUS_SERVICE} start\n`,
  );
}

/** Formats the meta servers for `server_list` and the shell's `--cluster` option, by address. */
export function formatMetaServerList(
  hosts: readonly { readonly address: string; readonly role: layout.Role }[],
): string {
  return hosts
    .filter((host) => host.role === "pegasus-meta")
    .map((host) => `${host.address}:${layout.PEGASUS_META_PORT}`)
    .join(",");
}

/** Returns the consumer that the guide prints, with the addresses of these meta servers instead of its own. */
export function readGuideConsumer(metas: readonly { readonly address: string }[]): object {
  const addresses = Object.fromEntries(metas.map(({ address }, index) => [`192.0.2.${41 + index}`, address]));
  const stack = readDocumentedYaml(PEGASUS_GUIDE, "Declare the cluster", addresses);
  return (stack as { "pulumi-zookeeper:consumers": { pegasus: object } })["pulumi-zookeeper:consumers"]
    .pegasus;
}

/** Waits until every partition of every table has its three replicas, and makes the lab's own table the first time. */
export async function waitForHealthyPegasus(metas: readonly layout.HostSpec[]): Promise<void> {
  if (metas.length === 0) return;
  await pollUntil("a leading meta", async () => void (await queryClusterView(metas)));
  await pollUntil("the lab's table", async () => {
    const { err } = await callLeadingMeta(metas, "create-app", TABLE);
    return err === "ERR_OK" || err === "ERR_APP_EXIST" ? undefined : err;
  });
  await pollUntil("every partition with all of its replicas", async () => {
    // Ignore dropped tables, because a table that was dropped before it had all of its replicas never gets them.
    const apps = ((await queryClusterView(metas)).view?.apps ?? []).filter(
      ({ status }) => status === "AVAILABLE",
    );
    const short = apps.flatMap((app) =>
      app.partitions.filter(
        (partition) =>
          partition.primary === undefined || partition.secondaries.length < app.max_replica_count - 1,
      ),
    );
    return apps.length === 0 || short.length > 0 ? `${short.length} partitions short of replicas` : undefined;
  });
}

/** Fetches the cluster's tables and nodes from the leading meta. */
export function queryClusterView(metas: readonly layout.HostSpec[]): Promise<Reply<"view">> {
  return callLeadingMeta(metas, "view", { task: "view" });
}

/**
 * Sends the request to every meta by IP address and returns the leader's reply. Redirects cannot be followed, because
 * the hosts' names do not resolve on this machine.
 */
export async function callLeadingMeta<K extends keyof Calls>(
  metas: readonly layout.HostSpec[],
  name: K,
  request: Calls[K]["request"],
): Promise<Reply<K>> {
  const replies = await Promise.all(
    listMetaAddresses(metas).map((address) => callServer(address, name, request, 2000)),
  );
  const leaderReply = replies.find(({ err }) => !NOT_LEADING_ERRORS.includes(err));
  if (leaderReply) return leaderReply;
  throw new Error(`no meta leads: ${replies.map(({ err }) => err).join(", ")}`);
}

function listMetaAddresses(metas: readonly layout.HostSpec[]): string[] {
  return metas.map((meta) => `${meta.address}:${layout.PEGASUS_META_PORT}`);
}

/** The file imitates real configurations, with several comment styles, uneven spacing and irrelevant sections. */
function renderConfigIni(allHosts: readonly layout.HostSpec[]): string {
  return `; 配置文件 of the lab's Pegasus stand-in
[apps..default]
run = true
count = 1

[apps.meta]
type = meta
name = meta
ports = ${layout.PEGASUS_META_PORT}

[apps.replica]
type = replica
name = replica
ports = ${layout.PEGASUS_REPLICA_PORT}

[network]
  primary_interface =

[core]
  data_dir = ${PEGASUS_HOME}/data
  pause_on_start = false

[meta_server]
  server_list = ${formatMetaServerList(allHosts)}
  cluster_root = ${PEGASUS_ROOT}
  meta_state_service_type = meta_state_service_zookeeper
  distributed_lock_service_parameters = ${PEGASUS_ROOT}/lock
  # no line recover_from_replica_server here, as in some shipped files
  min_live_node_count_for_unfreeze = 3
  meta_function_level_on_start = steady
  lb_interval_ms = ${LAB_TIMERS.lb_interval_ms}

[meta_server.apps.stat]
  app_name = stat
  app_type = pegasus
  partition_count = 4

[meta_server.apps.temp]
  app_name = temp
  app_type = pegasus
  partition_count = 8

[replication]
  fd_check_interval_seconds = ${LAB_TIMERS.fd_check_interval_seconds}
  fd_beacon_interval_seconds = ${LAB_TIMERS.fd_beacon_interval_seconds}
  fd_lease_seconds = ${LAB_TIMERS.fd_lease_seconds}
  fd_grace_seconds = ${LAB_TIMERS.fd_grace_seconds}   # above the lease
  config_sync_interval_ms = ${LAB_TIMERS.config_sync_interval_ms}

[zookeeper]
  ; the ensemble that the metas share with others
  hosts_list = ${layout.formatLabConnectString(layout.filterByRole(allHosts, "old-zookeeper"))}
  timeout_ms = 8000
  logfile = zoo.log

[stand_in]
  unknown_replica_fatal_ms = 2000
  ; anyone who asks /meta/* of a meta that starts has a second in which to end it
  slow_start_ms = 1000
  all_reported_after_ms = 5000
  ; a third of the beacon interval, as with the shipped values
  next_meta_after_ms = ${LAB_TIMERS.next_meta_after_ms}
`;
}

/**
 * The shell's config.ini. `time_scale` shortens its hang on a stopped meta server from 10 s to 1.5 s, in proportion to
 * the lab's shorter leases.
 */
const SHELL_CONFIG = `[stand_in]
  seed = ${SHELL_SEED}
  time_scale = 0.15
`;

const SERVICE_SCRIPT = `#!/bin/sh
# Starts and stops the Pegasus stand-in of this host: pegasus-service start|stop|status
pid=/run/pegasus.pid
alive() { [ -s "$pid" ] && kill -0 "$(cat "$pid")" 2>/dev/null; }
case "$1" in
  start)
    if alive; then echo "pegasus_server already runs: $(cat "$pid")"; exit 0; fi
    cd ${PEGASUS_HOME}/bin || exit 1
    setsid ./pegasus_server config.ini -app_list @ROLE@ >>stdout.log 2>&1 </dev/null &
    echo $! >"$pid"
    echo "started pegasus_server" ;;
  stop)
    if ! alive; then echo "pegasus_server does not run"; exit 0; fi
    kill "$(cat "$pid")"
    waited=0
    while alive; do
      sleep 0.05
      waited=$((waited + 1))
      if [ "$waited" -ge 600 ]; then echo "pegasus_server does not end"; exit 1; fi
    done
    echo "stopped pegasus_server" ;;
  status) if alive; then echo "running: $(cat "$pid")"; else echo "not running"; exit 3; fi ;;
  *) echo "usage: $0 start|stop|status" >&2; exit 2 ;;
esac
`;

/**
 * Starts the meta server once ZooKeeper serves. All hosts may boot together, and a meta server exits without ZooKeeper.
 */
const META_BOOT_SCRIPT = `#!/bin/bash
servers() { sed -n 's/^ *hosts_list *= *//p' ${PEGASUS_CONFIG} | sed 's,/.*,,' | tr ',' '\\n'; }
until zookeeper-serves $(servers); do sleep 0.1; done
exec ${PEGASUS_SERVICE} start
`;
