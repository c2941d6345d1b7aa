/**
 * Recognizes a Pegasus meta server among the clients of an ensemble, for `pulumi-zookeeper init`. Derives the
 * consumer's arguments from the running process and its config.ini, and lists the questions that only the operator can
 * answer.
 */
import { posix } from "node:path";
import { Refusal } from "../../engine/errors";
import { getKnownValue } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { holdsServerPort, type Program } from "../../host/programs";
import { defineScript } from "../../host/script";
import { buildSupervisorCommands, findSupervisor } from "../../zookeeper/discovery/supervisor";
import type { RecognizedConsumer } from "../driver";
import { checkOneMetaOnHost } from "./check-declaration";
import { readClusterRoot, readMetaPort, readServerList } from "./config";
import { buildShellQuestion } from "./recognize-shell";
import { observeMetaNames } from "./server-names";
import { readChroot } from "./znodes";

/** Matches `pegasus_server config.ini -app_list meta`. No other Pegasus role connects to ZooKeeper. */
export function isMeta({ name, args }: Program): boolean {
  return name === "pegasus_server" || args.includes("-app_list");
}

/**
 * @returns undefined unless the program is a meta server that listens on the port in its config.ini
 * @throws Refusal if the host has several meta servers of the cluster
 */
export async function recognizeMetaServer(
  program: Program,
  host: Host,
): Promise<RecognizedConsumer | undefined> {
  const file = await findConfigFile(program, host);
  if (!file) return undefined;
  const { configPath, config } = file;
  const serverList = readServerList(config);
  const port = readMetaPort(config);
  if (!holdsServerPort(program, [port])) return undefined;
  await requireOnlyMetaOfCluster(host, config);

  // One host may run the meta servers of several clusters, so a question has to say which is meant.
  const description = `the meta server with ${configPath} and port ${port}`;
  const service = await findServiceCommands(program, host, description);
  return {
    // The hosts of all meta servers of the cluster go into the argument `metas`.
    hostsKey: "metas",
    args: { kind: "pegasus", configPath, ...service.commands, method: "rolling" },
    // `method: rolling` relies on forwarding. Where that is impossible, `init` proposes to copy the cluster's subtree.
    withoutForwarding: { args: { method: "copy" }, root: findOwnRoot(config) },
    // Meta servers with the same `server_list` form one cluster, and become one consumer.
    cluster: { id: serverList.toSorted().join(",") },
    questions: service.questions,
    tool: buildShellQuestion({ description, owner: program.owner, config }),
  };
}

/** Reads the .ini file on the program's command line. Returns undefined unless the program is a listening meta server. */
async function findConfigFile(program: Program, host: Host) {
  const argument = program.args.find((arg) => arg.endsWith(".ini"));
  if (!isMeta(program) || argument === undefined || program.listens.length === 0) return undefined;
  const path = await host.query(findMetaConfigScript, {
    pid: program.pid,
    config: argument,
    owner: program.owner ?? "",
  });
  if (path === undefined) return undefined;
  const config = await host.readFile(path);
  return config ? { configPath: posix.normalize(path), config } : undefined;
}

/** @throws Refusal if the `server_list` in config.ini has another meta server on this host */
async function requireOnlyMetaOfCluster(host: Host, config: Buffer): Promise<void> {
  const port = readMetaPort(config);
  // The command for Pegasus's shell is not known yet, because the operator is still to be asked for it.
  const names = await observeMetaNames(host, { port, config, shell: "" });
  const problems = checkOneMetaOnHost({ name: host.name, port, names }, readServerList(config));
  if (problems.length > 0) throw new Refusal(problems);
}

/**
 * Takes the arguments `start` and `stop` from the process's supervisor, such as systemd, or else asks the operator
 * for them.
 */
async function findServiceCommands(
  program: Program,
  host: Host,
  description: string,
): Promise<Record<"commands" | "questions", Record<string, string>>> {
  const supervisor = getKnownValue(await findSupervisor(host, program));
  if (supervisor) {
    const { start, stop } = buildSupervisorCommands(supervisor);
    return { commands: { start, stop }, questions: {} };
  }
  const questions = {
    start: `the command that starts ${description} on its own host`,
    stop: `the command that stops ${description} on its own host`,
  };
  return { commands: {}, questions };
}

/** Returns the full path of the cluster's metadata, or undefined if that is `/`, so that it has no subtree of its own. */
function findOwnRoot(config: Buffer): string | undefined {
  // `resolve` only removes doubled and trailing slashes here.
  const root = posix.resolve(`${readChroot(config)}${readClusterRoot(config)}`);
  return root === "/" ? undefined : root;
}

const findMetaConfigScript = defineScript<{ pid: number; config: string; owner: string }>(
  __dirname,
  "scripts/find-meta-config.sh",
).returning((output) => output.first("config"));
