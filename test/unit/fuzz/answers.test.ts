/** Fuzzes the parsers of server and shell output with mangled recordings. */
import { parseCons, parseMntr, parseSrvr } from "../../../core/zookeeper/protocol/four-letter-words";
import { classifyAnswer } from "../../../core/zookeeper/protocol/four-letter-words/ask";
import { readApps } from "../../../core/consumers/pegasus/read/apps";
import { CLUSTER_STATE_QUERY } from "../../../core/consumers/pegasus/read/cluster";
import { readClusterInfo } from "../../../core/consumers/pegasus/read/cluster-info";
import { readConfigOption, readHttp } from "../../../core/consumers/pegasus/read/http";
import { readGetMetaLevel, readSetMetaLevel } from "../../../core/consumers/pegasus/read/meta-level";
import { readNodes } from "../../../core/consumers/pegasus/read/nodes";
import { readRecover } from "../../../core/consumers/pegasus/read/recover";
import { readShell } from "../../../core/consumers/pegasus/read/shell";
import {
  readRecordedCluster,
  listRecordings,
  readRecordedReply,
  readRecordedText,
} from "../pegasus/recorded";
import * as fourlw from "../host/fourlw-recorded";
import { mangleText, expectNoCrash } from "./fuzz";

const WORDS: readonly string[] = Object.values(fourlw);
const SHELL = [
  ...listRecordings("shell_").map(readRecordedText),
  readRecordedCluster("shell_cluster_info.txt", "shell_nodes_d.txt"),
];
const REPLIES = listRecordings("http_").map((name) => readRecordedReply(name));

test.each([
  ["srvr", parseSrvr],
  ["mntr", parseMntr],
  ["cons", parseCons],
  ["any", classifyAnswer],
])("mangled four-letter-word output is parsed or refused: %s", (_, parse: (text: string) => unknown) =>
  expectNoCrash(mangleText(WORDS), parse),
);

test.each<[string, (body: string) => unknown]>([
  ["ls", readApps],
  ["cluster_info", readClusterInfo],
  ["cluster_info, nodes and ls", CLUSTER_STATE_QUERY.read],
  ["get_meta_level", readGetMetaLevel],
  ["set_meta_level", readSetMetaLevel],
  ["nodes", readNodes],
  ["recover", readRecover],
])("the Pegasus shell's mangled answer to %s is parsed or refused", (_, read) =>
  expectNoCrash(mangleText(SHELL), (stdout) => readShell({ code: 0, stdout, stderr: "" }, read)),
);

test.each<[string, (body: string) => unknown]>([
  ["config", readConfigOption],
  ["cluster", readClusterInfo],
  ["apps", readApps],
])("a Pegasus server's mangled HTTP answer to %s is parsed or refused", (_, read) =>
  expectNoCrash(mangleText(REPLIES.map(({ body }) => body)), (body) =>
    readHttp({ status: 200, headers: {}, body }, read),
  ),
);
