/**
 * Calls that every process answers, leader or not: `/version`, `/recentStartTime`, `/config`, `/`. `/config` shows the
 * value that this process has loaded.
 */
import { type Config, GIT_COMMIT, getStandInVersion } from "./config";
import type { GetHandler, HttpResult } from "./http-server";
import { formatLocalTimestamp } from "./log";

export const PROCESS_START_TIME = formatLocalTimestamp(new Date()).slice(0, 19);

export function createCommonHttpHandler(config: Config): GetHandler {
  return (path, query) => {
    switch (path) {
      case "/version":
        return toJsonResponse({ Version: getStandInVersion(config.release), GitCommit: GIT_COMMIT });
      case "/recentStartTime":
        return toJsonResponse({ RecentStartTime: PROCESS_START_TIME });
      case "/config":
        return answerConfigRequest(config, query.get("name") ?? "");
      case "/":
        return toJsonResponse(CALLS);
      default:
        return undefined;
    }
  };
}

/** Formats JSON as the real servers do: on one line, with a trailing newline. */
export function toJsonResponse(value: object): HttpResult {
  return { status: 200, body: `${JSON.stringify(value)}\n` };
}

/** Options that `/config` knows, with the defaults that apply if config.ini does not name them. */
const OPTIONS: readonly {
  name: string;
  section: string;
  type: string;
  description: string;
  default: string;
}[] = [
  {
    name: "hosts_list",
    section: "zookeeper",
    type: "FV_STRING",
    description: "ZooKeeper hosts list",
    default: "",
  },
  {
    name: "timeout_ms",
    section: "zookeeper",
    type: "FV_INT32",
    description: "ZooKeeper session timeout",
    default: "30000",
  },
  {
    name: "cluster_root",
    section: "meta_server",
    type: "FV_STRING",
    description:
      "The root of the cluster meta state service to be stored on remote storage. Different meta servers in the " +
      "same cluster need to be configured with the same value, while different clusters using different values " +
      "if they share the same remote storage",
    default: "/",
  },
  {
    name: "recover_from_replica_server",
    section: "meta_server",
    type: "FV_BOOL",
    description:
      "Whether to recover tables from replica servers when there is no data of the tables in remote storage",
    default: "false",
  },
  {
    name: "server_list",
    section: "meta_server",
    type: "FV_STRING",
    description: "Comma-separated list of MetaServers in the Pegasus cluster",
    default: "",
  },
  {
    name: "meta_function_level_on_start",
    section: "meta_server",
    type: "FV_STRING",
    description: "The function level of the meta server after it starts",
    default: "steady",
  },
  {
    name: "fd_lease_seconds",
    section: "replication",
    type: "FV_INT32",
    description: "The lease in seconds of a replica server",
    default: "20",
  },
  {
    name: "fd_grace_seconds",
    section: "replication",
    type: "FV_INT32",
    description: "The grace in seconds of a meta server",
    default: "22",
  },
  {
    name: "fd_beacon_interval_seconds",
    section: "replication",
    type: "FV_INT32",
    description: "The interval in seconds of beacons",
    default: "3",
  },
  {
    name: "fd_check_interval_seconds",
    section: "replication",
    type: "FV_INT32",
    description: "The interval in seconds of checks",
    default: "2",
  },
  {
    name: "config_sync_interval_ms",
    section: "replication",
    type: "FV_UINT32",
    description: "The interval in milliseconds of config syncs",
    default: "30000",
  },
  {
    name: "distributed_lock_service_parameters",
    section: "meta_server",
    type: "FV_STRING",
    description: "Parameters of the distributed lock service",
    default: "",
  },
];

function answerConfigRequest(config: Config, name: string): HttpResult {
  // Pegasus 2.4 reports every option as unknown: its `/config` only knows flags, and none of {@link OPTIONS} was a flag
  // yet.
  if (config.release < "2.5") return { status: 200, body: `ERR_OBJECT_NOT_FOUND: ${name} is not found` };
  const known = OPTIONS.find((candidate) => candidate.name === name);
  if (known === undefined) return { status: 200, body: `ERR_OBJECT_NOT_FOUND: '${name}' is not found` };
  const { section, type, description } = known;
  return toJsonResponse({
    name,
    section,
    type,
    tags: "",
    description,
    value: config.text(section, name, known.default),
  });
}

const CALLS = {
  "/": "List all supported calls.",
  "/config": "name=<config_name>. Gets the details of a specified config.",
  "/meta/app": "name=<app_name>[&detail]. Query app info.",
  "/meta/apps": "[detail]. List all apps in the cluster.",
  "/meta/cluster": "Query the cluster info.",
  "/meta/nodes": "[detail]. Query the replica servers info.",
  "/recentStartTime": "Get the server start time.",
  "/version": "Get the server version.",
};
