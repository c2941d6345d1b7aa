/** Parses every recorded HTTP reply: answers, redirects, and errors with status 200. */
import { readApp } from "./read-app";
import { readApps } from "../../../core/consumers/pegasus/read/apps";
import { readClusterInfo } from "../../../core/consumers/pegasus/read/cluster-info";
import { readConfigOption, parseMetaHttpReply } from "../../../core/consumers/pegasus/read/http";
import { readNodes } from "../../../core/consumers/pegasus/read/nodes";
import { parseJsonObject } from "../../../core/consumers/pegasus/read/sections";
import type { Reader } from "../../../core/consumers/pegasus/read/shell";
import { readHttpVersion } from "./read-versions";
import { listRecordings, readRecordedHttpReply } from "./recorded";

const version = { version: "2.6.0-SNAPSHOT", gitCommit: "db756dcdf24e2af6169659a67548501ed61f106c" };
const buildConfigOption = (name: string, section: string, value: string, type = "FV_STRING") => ({
  name,
  section,
  type,
  value,
});
const hosts = buildConfigOption("hosts_list", "zookeeper", "127.0.7.100:22181");
const root = buildConfigOption("cluster_root", "meta_server", "/pegasus/onebox");
const recover = buildConfigOption("recover_from_replica_server", "meta_server", "false", "FV_BOOL");
const calls = expect.objectContaining({ "/meta/cluster": "Query the cluster info." });
const toOkAnswer = (value: unknown) => ({ kind: "ok", value });
const toRedirectAnswer = (path: string) => ({ kind: "redirect", address: "pg-meta1:34601", path });
const names = [
  { id: 1, name: "stat", partitions: 4, created: "2026-11-22 08:16:21.000", atomicIdempotent: undefined },
  { id: 2, name: "temp", partitions: 8 },
  { id: 3, name: "t1", partitions: 4 },
];
const unknownOption = {
  kind: "error",
  status: 200,
  code: "ERR_OBJECT_NOT_FOUND",
  text: "ERR_OBJECT_NOT_FOUND: 'nosuch' is not found",
};
const unknownPath = { kind: "error", status: 404, text: 'service not found for "nosuch"' };

const replies: Record<string, readonly [Reader<unknown>, object]> = {
  "http_backup_app.txt": [readApp, toRedirectAnswer("/meta/app?name=t1")],
  "http_backup_app_detail.txt": [readApp, toRedirectAnswer("/meta/app?detail=&name=t1")],
  "http_backup_app_nosuch.txt": [readApp, toRedirectAnswer("/meta/app?detail=&name=nosuch")],
  "http_backup_apps.txt": [readApps, toRedirectAnswer("/meta/apps")],
  "http_backup_apps_detail.txt": [readApps, toRedirectAnswer("/meta/apps?detail=")],
  "http_backup_cluster.txt": [readClusterInfo, toRedirectAnswer("/meta/cluster")],
  "http_backup_config_cluster_root.txt": [readConfigOption, toOkAnswer(root)],
  "http_backup_config_hosts_list.txt": [readConfigOption, toOkAnswer(hosts)],
  "http_backup_config_recover.txt": [readConfigOption, toOkAnswer(recover)],
  "http_backup_config_unknown.txt": [readConfigOption, unknownOption],
  "http_backup_nodes.txt": [readNodes, toRedirectAnswer("/meta/nodes")],
  "http_backup_nodes_detail.txt": [readNodes, toRedirectAnswer("/meta/nodes?detail=")],
  "http_backup_recentStartTime.txt": [
    parseJsonObject,
    toOkAnswer({ RecentStartTime: "2026-11-22 08:18:47" }),
  ],
  "http_backup_root.txt": [parseJsonObject, toOkAnswer(calls)],
  "http_backup_unknown.txt": [parseJsonObject, unknownPath],
  "http_backup_version.txt": [readHttpVersion, toOkAnswer(version)],
  "http_primary_app.txt": [readApp, toOkAnswer({ id: 3, name: "t1", partitions: 4, maxReplicas: 3 })],
  "http_primary_app_detail.txt": [
    readApp,
    toOkAnswer({
      id: 3,
      replicas: [
        { index: 0, ballot: 9, has: 3, wants: 3, primary: "pg-rep1:34801" },
        { ballot: 8 },
        { ballot: 6 },
        {},
      ],
      nodes: [{ node: "pg-rep1:34801", primaries: 2, secondaries: 2 }, {}, {}],
      health: { fullyHealthy: 4, unhealthy: 0, writeUnhealthy: 0, readUnhealthy: 0 },
    }),
  ],
  "http_primary_app_nosuch.txt": [readApp, { kind: "error", status: 404, text: 'table not found: "nosuch"' }],
  "http_primary_apps.txt": [readApps, toOkAnswer(names)],
  "http_primary_apps_detail.txt": [
    readApps,
    toOkAnswer(
      names.map((app) => ({ ...app, health: { partitions: app.partitions, fullyHealthy: app.partitions } })),
    ),
  ],
  "http_primary_cluster.txt": [
    readClusterInfo,
    toOkAnswer({
      metaServers: ["pg-meta1:34601", "pg-meta2:34602"],
      primaryMetaServer: "pg-meta1:34601",
      zookeeperHosts: "127.0.7.100:22181",
      zookeeperRoot: "/pegasus/onebox",
      level: "steady",
      balanceOperations: { movePrimary: 0, copyPrimary: 0, copySecondary: 0, total: 0 },
      primaryReplicaCountStddev: 0.47,
      totalReplicaCountStddev: 0,
      clusterName: undefined,
    }),
  ],
  "http_primary_config_cluster_root.txt": [readConfigOption, toOkAnswer(root)],
  "http_primary_config_hosts_list.txt": [readConfigOption, toOkAnswer(hosts)],
  "http_primary_config_recover.txt": [readConfigOption, toOkAnswer(recover)],
  "http_primary_config_unknown.txt": [readConfigOption, unknownOption],
  "http_primary_nodes.txt": [
    readNodes,
    toOkAnswer([1, 2, 3].map((n) => ({ address: `pg-rep${n}:3480${n}`, alive: true }))),
  ],
  "http_primary_recentStartTime.txt": [
    parseJsonObject,
    toOkAnswer({ RecentStartTime: "2026-11-22 08:18:46" }),
  ],
  "http_primary_root.txt": [parseJsonObject, toOkAnswer(calls)],
  "http_primary_unknown.txt": [parseJsonObject, unknownPath],
  "http_primary_version.txt": [readHttpVersion, toOkAnswer(version)],
  "http_replica_config.txt": [
    readConfigOption,
    toOkAnswer(buildConfigOption("server_list", "meta_server", "pg-meta1:34601,pg-meta2:34602")),
  ],
  "http_replica_recentStartTime.txt": [
    parseJsonObject,
    toOkAnswer({ RecentStartTime: "2026-11-22 08:18:47" }),
  ],
  "http_replica_version.txt": [readHttpVersion, toOkAnswer(version)],
};

test.each(Object.entries(replies))("%s", (name, [read, answer]) => {
  expect(parseMetaHttpReply(readRecordedHttpReply(name), read)).toMatchObject(answer);
});

test("no recording of HTTP is left unread", () => {
  expect([...listRecordings("http_")].sort()).toEqual(Object.keys(replies).sort());
});

test("recognizes a meta that knows no primary", () => {
  const headers = { location: "http://invalid host_port/meta/cluster" };
  expect(parseMetaHttpReply({ status: 307, headers, body: "" }, readClusterInfo)).toEqual({
    kind: "no-primary",
  });
});

test("reads an empty list of tables while the metas wait for recover", () => {
  const body = '{"general_info":{},"summary":{"total_app_count":"0"}}\n';
  expect(parseMetaHttpReply({ status: 200, headers: {}, body }, readApps)).toEqual({ kind: "ok", value: [] });
});

test.each([
  ["no location", { status: 307, headers: {}, body: "" }],
  ["a location elsewhere", { status: 307, headers: { location: "/meta/cluster" }, body: "" }],
  ["half a body", { status: 200, headers: {}, body: '{"general_info":{' }],
])("%s is unreadable", (_, reply) => {
  expect(parseMetaHttpReply(reply, readApps).kind).toBe("unreadable");
});
