/**
 * `recover`: reads the node list, refuses invalid nodes before it asks any meta, then waits. It always
 * prints the result. With `-o`, everything goes to the file except one line.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { lookup } from "node:dns/promises";
import { isIPv4 } from "node:net";
import { parseOptionSpecs, parseOptions } from "./arguments";
import { type Outcome, type ShellContext, callMeta, writeStderr, writeStdout } from "./context";

const SEPARATOR_LINE = "=============================";

export async function runRecoverCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const specs = parseOptionSpecs(
    "f:node_list_file= s:node_list_str= w:wait_seconds= b:skip_bad_nodes l:skip_lost_partitions o:output=",
  );
  const options = parseOptions("recover", words, specs);
  if (!options.ok) return reportUsageError(options.problem);
  const { flags, values } = options;
  const wait = Number(values.get("wait_seconds") ?? "100");
  if (!Number.isInteger(wait))
    return reportUsageError(`parse ${values.get("wait_seconds")} as wait_seconds failed`);
  if (wait <= 0) return reportUsageError(`invalid wait_seconds ${wait}, should be positive number`);
  const file = values.get("node_list_file");
  const list = values.get("node_list_str");
  if (file === undefined && list === undefined)
    return reportUsageError("should specify one of node_list_file/node_list_str");
  if (file !== undefined && list !== undefined)
    return reportUsageError("should only specify one of node_list_file/node_list_str");

  const nodes =
    file === undefined ? await parseNodeList(context, list ?? "") : await readNodeListFile(context, file);
  if (nodes === undefined) return "done";
  const flagsAsked = {
    skipBadNodes: flags.has("skip_bad_nodes"),
    skipLostPartitions: flags.has("skip_lost_partitions"),
  };
  const output = values.get("output");
  const printed: string[] = [];
  const printOrBuffer = output === undefined ? writeStdout : (text: string) => void printed.push(text);
  const result = await requestRecovery(context, { nodes, ...flagsAsked }, wait, printOrBuffer);
  if (output !== undefined) {
    writeFileSync(output, printed.join(""));
    writeStdout(`recover complete with err = ${result}\n`);
  }
  return "done";
}

async function requestRecovery(
  context: ShellContext,
  request: { nodes: readonly string[]; skipBadNodes: boolean; skipLostPartitions: boolean },
  wait: number,
  print: (text: string) => void,
): Promise<string> {
  print(
    `Wait seconds: ${wait}\nSkip bad nodes: ${request.skipBadNodes}\nSkip lost partitions: ${request.skipLostPartitions}\n`,
  );
  print(
    `Node list:\n${SEPARATOR_LINE}\n${request.nodes.map((node) => `${node}\n`).join("")}${SEPARATOR_LINE}\n`,
  );
  let seconds = 0;
  const ticking = setInterval(() => print(`Wait recovery for ${seconds++} seconds\n`), 1000);
  const reply = await callMeta(context, "start-recovery", request, wait * 1000);
  clearInterval(ticking);
  if (["ERR_NETWORK_FAILURE", "ERR_TIMEOUT", "ERR_HANDLER_NOT_FOUND"].includes(reply.err)) {
    print("Wait recovery failed, administrator should check the meta for progress\n");
    return "ERR_TIMEOUT";
  }
  print(`Recover result: ${reply.err}\n`);
  if (reply.hint) print(`${SEPARATOR_LINE}\n${reply.hint}${SEPARATOR_LINE}\n`);
  return reply.err;
}

async function readNodeListFile(context: ShellContext, file: string): Promise<readonly string[] | undefined> {
  if (!existsSync(file)) return printError(`open file ${file} failed`);
  const nodes: string[] = [];
  for (const [index, raw] of readFileSync(file, "utf8").split("\n").entries()) {
    const line = raw.trim();
    if (line === "" || line.startsWith("#") || line.startsWith(";")) continue;
    if (!(await isValidNode(context, line))) {
      return printError(
        `parse ${line} at file ${file} line ${index + 1} as ${getNodeAddressFormat(context)} failed`,
      );
    }
    nodes.push(line);
  }
  return nodes.length > 0 ? nodes : printError(`no node specified in file ${file}`);
}

async function parseNodeList(context: ShellContext, list: string): Promise<readonly string[] | undefined> {
  const nodes = list.split(",").filter((node) => node !== "");
  if (nodes.length === 0) return printError("can't parse node from node_list_str");
  for (const node of nodes) {
    if (!(await isValidNode(context, node)))
      return printError(`parse ${node} as a ${getNodeAddressFormat(context)} node failed`);
  }
  return nodes;
}

function getNodeAddressFormat(context: ShellContext): string {
  return context.release !== "2.6" ? "ip:port" : "host:port";
}

/** Before 2.6, a node must be given by its address (`rpc_address::from_string_ipv4`). */
export async function isValidNode({ release }: ShellContext, node: string): Promise<boolean> {
  const host = /^([^:\s]+):\d+$/.exec(node)?.[1];
  if (host === undefined) return false;
  if (release !== "2.6") return host === "localhost" || isIPv4(host);
  return lookup(host, { family: 4 }).then(
    () => true,
    () => false,
  );
}

function printError(text: string): undefined {
  writeStderr(`${text}\n`);
}

function reportUsageError(problem: string): Outcome {
  writeStderr(`${problem}\n`);
  return "usage";
}
