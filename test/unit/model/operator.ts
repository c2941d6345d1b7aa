/** Runs the real `moveData` on a {@link Cluster}. Import it before anything of core, since it replaces SSH. */
import type { ActiveSide } from "../../../core/engine/operation";
import { moveData } from "../../../core/migration/migration";
import { handlers } from "../../../core/migration/handlers";
import type { Since } from "../../../core/zookeeper/snapshot/changes-after";
import { ensembleInput, existing } from "../zookeeper/samples";
import { zxidOf, type Cluster, type Folder } from "./cluster";
import { ModelHost } from "./model-host";
import { fakeSteps, type Process } from "./model-steps";
import { parseMigration } from "../inputs";

export type Strategy = "live" | "snapshot";

interface Operator extends Process {
  readonly hosts: ReadonlyMap<string, ModelHost>;
  readonly atCrashPoint: () => void;
}

let operator: Operator;

const dataOf = ({ name }: { readonly name: string }): Folder => operator.hosts.get(name)!.machine.data;

jest.mock("../../../core/transports/ssh", () => ({
  openHost: async (name: string) => operator.hosts.get(name),
}));
jest.mock("../../../core/migration/session/crash-point", () => ({
  crashPoint: () => operator.atCrashPoint(),
}));
jest.mock("../../../core/migration/preflight/check-commands", () => ({ checkCommands: async () => [] }));
jest.mock("../../../core/zookeeper/snapshot/judge-files", () => ({
  ...jest.requireActual<object>("../../../core/zookeeper/snapshot/judge-files"),
  judgeFiles: async (on: { name: string }) => ({ kind: "usable", lastZxid: BigInt(zxidOf(dataOf(on))) }),
}));
jest.mock("../../../core/zookeeper/snapshot/changes-after", () => ({
  async changesAfter(on: { name: string }, ...rest: unknown[]) {
    const since = rest.at(-1) as Since | undefined;
    if (!since) return undefined;
    const later = dataOf(on).writes.filter(({ zxid }) => zxid > Number(since.zxid));
    return later.filter(({ relayed }) => !(relayed && since.follows)).map(({ id }) => `create /${id}`);
  },
}));

for (const [kind, fake] of Object.entries(fakeSteps(() => operator))) Object.assign(handlers[kind]!, fake);

const argsWith = (strategy: Strategy) =>
  parseMigration({ source: existing, target: ensembleInput(), strategy });
const ARGS = { live: argsWith("live"), snapshot: argsWith("snapshot") };

export interface Command {
  readonly strategy: Strategy;
  readonly active: ActiveSide;
  /** Called before and after each write to the journal. */
  readonly atCrashPoint: () => void;
}

/** What `pulumi up` does with the migration, in a process of its own. @returns why it has failed, if it has */
export async function up(cluster: Cluster, command: Command): Promise<string | undefined> {
  const { strategy, active, atCrashPoint } = command;
  const hosts = cluster.machines.map((machine) => new ModelHost(cluster, machine));
  const network = new Map(hosts.map((host) => [host.address, host]));
  for (const host of hosts) host.network = network;
  operator = {
    cluster,
    isRelaying: false,
    atCrashPoint,
    hosts: new Map(hosts.map((one) => [one.name, one])),
  };
  return moveData(ARGS[strategy], active, { say: () => undefined }).then(
    () => undefined,
    (error: Error) => error.message,
  );
}
