/** `npx pulumi-zookeeper init`: writes a stack's file from what runs on the hosts. No host is changed. */
import { Refusal } from "../../core/engine/errors";
import { closeSpares } from "../../core/migration/session/runtime";
import { toPortablePath } from "../../core/host/local-path";
import { defineScript } from "../../core/host/script";
import { ensembleSchema } from "../../core/zookeeper/config/args";
import { kibibytesOf } from "../../core/zookeeper/steps/install/check-preflight";
import { formatSupervisor } from "../../core/zookeeper/discovery/supervisor";
import { withDefault } from "../../stacks/configuration";
import type { Plain } from "../../stacks/connections";
import { groupConsumers } from "./group-consumers";
import { Machines, withHosts, type Machine } from "./machines";
import { Operator } from "./operator";
import { findRelease } from "./release";
import { findSource, type Source } from "./source";
import { openStackFile, writeStackFile } from "./stack-file";
import { runPulumi } from "../../stacks/run-pulumi";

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

/** @throws MigrationError before any file is written */
export async function init(options: InitOptions): Promise<void> {
  const operator = new Operator(options.set ?? [], options.acceptHostKeys === true);
  await writeStack(options, operator).finally(closeSpares);
  const select = ["stack", "select", "--create", options.stack];
  const isSelected = runPulumi(select, { stdio: "inherit" }).status === 0;
  operator.say(`Next: ${isSelected ? "" : `pulumi ${select.join(" ")} && `}pulumi preview`);
}

async function writeStack(options: InitOptions, operator: Operator): Promise<void> {
  const { sshUser: user, sshKey } = options;
  const file = openStackFile(options.stack);
  const ssh = {
    ...(user && { user }),
    ...(user && user !== "root" && { sudo: true }),
    ...(sshKey && { privateKeyFile: toPortablePath(sshKey) }),
  };
  const machines = new Machines(ssh, operator);
  const source = await findSource(options.source, machines);
  const fresh: Machine[] = [];
  for (const address of options.target.split(",")) fresh.push(await machines.add(address.trim()));
  const values = {
    ...(Object.keys(ssh).length > 0 && { ssh }),
    source: {
      hosts: written(source.machines),
      clientPort: source.found.clientPort,
      ...(await commandsOf(source, operator)),
    },
    target: {
      hosts: written(fresh),
      ...(await findRelease(options, source.version)),
      ...(await heapFor(fresh)),
    },
    consumers: await consumersOf(source, operator),
  };
  if (operator.problems.length > 0) throw new Refusal(operator.problems);
  const others = source.others.length === 0 ? [] : [OTHERS, ...source.others.map((client) => `- ${client}`)];
  writeStackFile(file, values, { source: describe(source), consumers: others });
  const names = (some: readonly Machine[]) => some.map(({ name }) => name).join(", ");
  for (const line of [
    `Source: ZooKeeper ${source.version ?? "without a leader"} on ${names(source.machines)}`,
    `Target: ZooKeeper ${values.target.version} on ${names(fresh)}`,
    `Consumers: ${Object.keys(values.consumers).join(", ") || "none"}`,
    ...others,
    `Wrote ${file.path}. Read it: the commands in it will run as root, unless they begin with runuser.`,
  ])
    operator.say(line);
}

const OTHERS =
  "Other clients. Set options.forwardClientPort: true for them, or add each as a consumer of kind: generic:";

function written(machines: readonly Machine[]): Plain {
  return Object.fromEntries(machines.map((machine) => [machine.name, machine.written]));
}

function describe({ version, found: { dataDir, dataLogDir, supervisors = {} } }: Source): string[] {
  const by = [...new Set(Object.values(supervisors).map(formatSupervisor))];
  return [
    `ZooKeeper ${version ?? "without a leader"}. Every preview finds these again, so they need not be written:`,
    `dataDir ${dataDir}${dataLogDir ? `, dataLogDir ${dataLogDir}` : ""}${by.length > 0 ? `, run by ${by.join(", ")}` : ""}`,
  ];
}

async function commandsOf({ machines, found, commands }: Source, operator: Operator): Promise<Plain> {
  if (machines.every(({ name }) => found.supervisors?.[name])) return {};
  const ask = (verb: string) =>
    operator.ask(`source.${verb}`, `the command that ${verb}s an old server on its own host`);
  return { ...(commands ?? { start: await ask("start"), stop: await ask("stop") }) };
}

const readMemoryKibibytes = defineScript(__dirname, "read-memory.sh").returning((output) =>
  Number(output.first("memory")),
);

/** If the smallest host has too little memory for the default heap, sets the heap to half of that host's memory. */
async function heapFor(machines: readonly Machine[]): Promise<Plain> {
  const each = await withHosts(machines, (host) =>
    Promise.all(machines.map(({ name }) => host(name).query(readMemoryKibibytes, {}))),
  );
  const kibibytes = Math.min(...each);
  if (!(kibibytes < 1.2 * kibibytesOf(ensembleSchema.shape.jvm.parse(undefined).maxHeap))) return {};
  const heap = `${Math.floor(kibibytes / 2048)}m`;
  return { jvm: { initialHeap: heap, maxHeap: heap } };
}

async function consumersOf({ consumers }: Source, operator: Operator): Promise<Plain> {
  const named: Record<string, Plain> = {};
  for (const group of groupConsumers(consumers)) {
    const [first] = group;
    if (!first) continue;
    const { hostsKey, args, questions = {} } = first.recognized;
    const machines = group.map(({ machine }) => machine);
    const kind = args["kind"] as string;
    const name = kind in named ? `${kind}-${Object.keys(named).length + 1}` : kind;
    let consumer: Plain = { ...args, [hostsKey]: written(machines) };
    for (const [key, question] of Object.entries(questions)) {
      const answer = await operator.ask(`consumers.${name}.${key}`, question);
      consumer = withDefault(consumer, key.split("."), /^\d+$/.test(answer) ? Number(answer) : answer);
    }
    named[name] = { kind, ...consumer };
  }
  return named;
}
