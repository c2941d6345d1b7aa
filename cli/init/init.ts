/** `pulumi-zookeeper init`: creates the Pulumi project, and a stack from what runs on the hosts. Changes no host. */
import { Refusal } from "../../core/engine/errors";
import { closeConnectionPool } from "../../core/migration/session/runtime";
import { toPortablePath } from "../../core/host/local-path";
import { defineScript } from "../../core/host/script";
import { ensembleSchema } from "../../core/zookeeper/config/args";
import { parseHeapKiB } from "../../core/zookeeper/steps/install/check-preflight";
import { mergeEqualCommands } from "../../core/zookeeper/discovery/complete";
import { formatSupervisor } from "../../core/zookeeper/discovery/supervisor";
import { setDefaultAtPath } from "../../core/configuration/configuration";
import type { PlainObject } from "../../core/configuration/connections";
import { findForwardingObstacle, proposeStrategyWithoutForwarding } from "./choose-strategy";
import { groupConsumers, nameConsumerGroups } from "./group-consumers";
import { MachineRegistry, withHosts, type Machine } from "./machines";
import { OperatorPrompt } from "./operator";
import { ensureProject } from "./project";
import { findRelease, verifyLocalArchive } from "./release";
import { findSource, type Source } from "./source";
import { openStackFile, writeStackFile } from "./stack-file";
import { runPulumi } from "../../core/configuration/run-pulumi";

/** The command-line options, which are documented in `cli/pulumi-zookeeper.ts`. */
export interface InitOptions {
  readonly source: string;
  readonly target: string;
  readonly stack: string;
  readonly release?: string;
  readonly distribution?: string;
  readonly sshUser?: string;
  readonly sshKey?: string;
  readonly acceptHostKeys?: boolean;
  readonly set?: readonly string[];
}

/** @throws MigrationError before the stack's file is written */
export async function initStack(options: InitOptions): Promise<void> {
  const operator = new OperatorPrompt(options.set ?? [], options.acceptHostKeys === true);
  await discoverAndWriteStackFile(options, operator).finally(closeConnectionPool);
  const select = ["stack", "select", "--create", options.stack];
  const isSelected = runPulumi(select, { stdio: "inherit" }).status === 0;
  operator.log(`Next: ${isSelected ? "" : `pulumi ${select.join(" ")} && `}pulumi preview`);
}

async function discoverAndWriteStackFile(options: InitOptions, operator: OperatorPrompt): Promise<void> {
  const { sshUser: user, sshKey } = options;
  // The project comes first, because local paths are written relative to its directory.
  const project = ensureProject(process.cwd(), (line) => operator.log(line));
  const file = openStackFile(project, options.stack);
  const ssh = {
    ...(user && { user }),
    ...(user && user !== "root" && { sudo: true }),
    ...(sshKey && { privateKeyFile: toPortablePath(sshKey) }),
  };
  const machines = new MachineRegistry(ssh, operator);
  const source = await findSource(options.source, machines, operator);
  const targetMachines: Machine[] = [];
  for (const address of options.target.split(","))
    targetMachines.push(await machines.logInAndRegister(address.trim(), "a new host"));
  const release = await findRelease(options, source.version);
  if (options.distribution !== undefined)
    operator.log(verifyLocalArchive(options.distribution, release.distribution.sha512));
  const recognized = source.consumers.map((consumer) => consumer.recognized);
  const obstacle = recognized.some(({ withoutForwarding }) => withoutForwarding)
    ? await findForwardingObstacle(source, targetMachines, release)
    : undefined;
  const proposal = obstacle && proposeStrategyWithoutForwarding(recognized, obstacle);
  const lostNames = Object.keys(source.lost);
  const values = {
    active: "target",
    ...(Object.keys(ssh).length > 0 && { ssh }),
    source: {
      hosts: toHostsConfig(source.machines),
      ...(lostNames.length > 0 && { lost: source.lost }),
      clientPort: source.found.clientPort,
      ...(await resolveServiceCommands(source, operator)),
    },
    target: {
      hosts: toHostsConfig(targetMachines),
      ...release,
      ...(await chooseHeapSettings(targetMachines)),
    },
    consumers: await buildConsumersConfig(source, operator, { forwards: !obstacle }),
    ...(proposal?.options && { options: proposal.options }),
  };
  if (operator.problems.length > 0) throw new Refusal(operator.problems);
  const others =
    source.others.length === 0
      ? []
      : [OTHER_CLIENTS_HEADING, ...source.others.map((client) => `- ${client}`)];
  const notes = [...(proposal?.notes ?? []), ...others];
  writeStackFile(file, values, {
    active: [ACTIVE_COMMENT],
    source: describeSource(source),
    consumers: notes,
  });
  const formatNames = (group: readonly Machine[]) => group.map(({ name }) => name).join(", ");
  for (const line of [
    `Source: ZooKeeper ${source.version ?? "without a leader"} on ${formatNames(source.machines)}${lostNames.length > 0 ? `; lost: ${lostNames.join(", ")}` : ""}`,
    `Target: ZooKeeper ${values.target.version} on ${formatNames(targetMachines)}`,
    `Consumers: ${Object.keys(values.consumers).join(", ") || "none"}`,
    ...notes,
    `Wrote ${file.path}. Read it: the commands in it will run as root, unless they use runuser.`,
  ])
    operator.log(line);
}

const ACTIVE_COMMENT =
  "pulumi up moves the data to this side. Set it to source to roll back, and commit every change.";

const OTHER_CLIENTS_HEADING =
  "Other clients. They are forwarded where possible. Repoint each before finalized, or add it as a consumer of kind: generic:";

function toHostsConfig(machines: readonly Machine[]): PlainObject {
  return Object.fromEntries(machines.map((machine) => [machine.name, machine.written]));
}

function describeSource({ version, found: { dataDir, dataLogDir, supervisors = {} } }: Source): string[] {
  const by = [...new Set(Object.values(supervisors).map(formatSupervisor))];
  return [
    `ZooKeeper ${version ?? "without a leader"}. Every preview finds these again, so they need not be written:`,
    `dataDir ${dataDir}${dataLogDir ? `, dataLogDir ${dataLogDir}` : ""}${by.length > 0 ? `, run by ${by.join(", ")}` : ""}`,
  ];
}

/** Writes commands only for the hosts without a supervisor, and asks for those that cannot be derived. */
export async function resolveServiceCommands(
  { machines, found: { supervisors = {}, unsupervised = {} } }: Pick<Source, "machines" | "found">,
  operator: OperatorPrompt,
): Promise<PlainObject> {
  const hosts = machines.map(({ name }) => name).filter((name) => !supervisors[name]);
  if (hosts.length === 0) return {};
  const resolveCommand = async (verb: "start" | "stop") => {
    // A stopped server is assumed to be started like the running ones, if those agree.
    const shared = mergeEqualCommands(
      Object.entries(unsupervised).map(([host, { proposal }]) => [host, proposal?.[verb] ?? ""]),
    );
    const getProposal = (host: string) =>
      unsupervised[host]
        ? unsupervised[host].proposal?.[verb]
        : (typeof shared === "string" && shared) || undefined;
    const unknown = hosts.filter((host) => getProposal(host) === undefined);
    const obstacle = unknown.map((host) => unsupervised[host]?.obstacle).find(Boolean);
    const question =
      `the command that ${verb}s the old server on ${unknown.join(", ")}, and no other service` +
      (obstacle === undefined ? "" : ` (it runs in ${obstacle})`);
    const answer = unknown.length > 0 ? await operator.askForSetting(`source.${verb}`, question) : "";
    const commands = hosts.map((host) => [host, getProposal(host) ?? answer] as const);
    return hosts.length === machines.length ? mergeEqualCommands(commands) : Object.fromEntries(commands);
  };
  return { start: await resolveCommand("start"), stop: await resolveCommand("stop") };
}

const readMemoryKibibytes = defineScript(__dirname, "read-memory.sh").returning((output) =>
  Number(output.first("memory")),
);

/** If the smallest host has too little memory for the default heap, sets the heap to half of that host's memory. */
async function chooseHeapSettings(machines: readonly Machine[]): Promise<PlainObject> {
  const memorySizes = await withHosts(machines, (host) =>
    Promise.all(machines.map(({ name }) => host(name).query(readMemoryKibibytes, {}))),
  );
  const kibibytes = Math.min(...memorySizes);
  if (!(kibibytes < 1.2 * parseHeapKiB(ensembleSchema.shape.jvm.parse(undefined).maxHeap))) return {};
  const heap = `${Math.floor(kibibytes / 2048)}m`;
  return { jvm: { initialHeap: heap, maxHeap: heap } };
}

async function buildConsumersConfig(
  { consumers }: Source,
  operator: OperatorPrompt,
  { forwards }: { readonly forwards: boolean },
): Promise<PlainObject> {
  const named: Record<string, PlainObject> = {};
  for (const { group, recognized, name, after } of nameConsumerGroups(groupConsumers(consumers))) {
    const { hostsKey, args, withoutForwarding, questions = {} } = recognized;
    const machines = group.map(({ machine }) => machine);
    let consumer: PlainObject = {
      ...args,
      ...(!forwards && withoutForwarding?.args),
      ...(after.length > 0 && { after }),
      [hostsKey]: toHostsConfig(machines),
    };
    for (const [key, question] of Object.entries(questions)) {
      const answer = await operator.askForSetting(`consumers.${name}.${key}`, question);
      consumer = setDefaultAtPath(consumer, key.split("."), /^\d+$/.test(answer) ? Number(answer) : answer);
    }
    named[name] = { kind: args["kind"], ...consumer };
  }
  return named;
}
