/** Fuzzes the parsers of server and shell output with mangled recordings. */
import { parseCons, parseMntr, parseSrvr } from "../../../core/zookeeper/protocol/four-letter-words";
import { judge } from "../../../core/zookeeper/protocol/four-letter-words/ask";
import { readApps } from "../../../core/consumers/pegasus/read/apps";
import { LOOK_AT_CLUSTER } from "../../../core/consumers/pegasus/read/cluster";
import { readClusterInfo } from "../../../core/consumers/pegasus/read/cluster-info";
import { readConfigOption, readHttp } from "../../../core/consumers/pegasus/read/http";
import { readGetMetaLevel, readSetMetaLevel } from "../../../core/consumers/pegasus/read/meta-level";
import { readNodes } from "../../../core/consumers/pegasus/read/nodes";
import { readRecover } from "../../../core/consumers/pegasus/read/recover";
import { readShell } from "../../../core/consumers/pegasus/read/shell";
import { recordedCluster, recordedNames, recordedReply, recordedText } from "../pegasus/recorded";
import * as fourlw from "../host/fourlw-recorded";
import { mangled, survives } from "./fuzz";

const WORDS: readonly string[] = Object.values(fourlw);
const SHELL = [
  ...recordedNames("shell_").map(recordedText),
  recordedCluster("shell_cluster_info.txt", "shell_nodes_d.txt"),
];
const REPLIES = recordedNames("http_").map((name) => recordedReply(name));

test.each([
  ["srvr", parseSrvr],
  ["mntr", parseMntr],
  ["cons", parseCons],
  ["any", judge],
])("mangled four-letter-word output is parsed or refused: %s", (_, parse: (text: string) => unknown) =>
  survives(mangled(WORDS), parse),
);

test.each<[string, (body: string) => unknown]>([
  ["ls", readApps],
  ["cluster_info", readClusterInfo],
  ["cluster_info, nodes and ls", LOOK_AT_CLUSTER.read],
  ["get_meta_level", readGetMetaLevel],
  ["set_meta_level", readSetMetaLevel],
  ["nodes", readNodes],
  ["recover", readRecover],
])("the Pegasus shell's mangled answer to %s is parsed or refused", (_, read) =>
  survives(mangled(SHELL), (stdout) => readShell({ code: 0, stdout, stderr: "" }, read)),
);

test.each<[string, (body: string) => unknown]>([
  ["config", readConfigOption],
  ["cluster", readClusterInfo],
  ["apps", readApps],
])("a Pegasus server's mangled HTTP answer to %s is parsed or refused", (_, read) =>
  survives(mangled(REPLIES.map(({ body }) => body)), (body) =>
    readHttp({ status: 200, headers: {}, body }, read),
  ),
);
