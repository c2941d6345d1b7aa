/**
 * Edits every file that holds ZooKeeper nodes of the migration, and puts them back. If only the nodes have changed since,
 * the original is restored byte for byte. If somebody has edited the file by hand, those edits are kept and only the nodes
 * are restored.
 */
import { isDeepStrictEqual } from "node:util";
import type { Direction } from "../../driver";
import { unifiedDiff } from "../../../editors/edit";
import { EditError } from "../../../editors/errors";
import { decodeText } from "../../../editors/text";
import { isTakenOut, Refusal } from "../../../engine/errors";
import type { EditResults } from "../../../engine/file-edit";
import type { Observation, Step } from "../../../engine/step";
import { readCutOff, type EditedFile } from "../../../journal/in-place";
import { isToBeKept, keepOriginal, readOriginal, replaceContent } from "../../../journal/originals";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { checkEditable, noPlace } from "../check-configuration";
import { listNodes, nodesOf, readNodes, formatNodes, secretsIn, writeEach, type Node } from "../config-file";
import { readConfiguration, searchArgs, type Configuration, type SearchArgs } from "../configuration";
import { sidesOn } from "../connected";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { reloadsZooKeeper } from "../version";

interface Args extends LoginArgs, SearchArgs {
  /** Nodes of the side that ClickHouse joins, and of the one that it leaves. */
  readonly nodes: readonly Node[];
  readonly left: readonly Node[];
  /** Whether to put back the files that the user had. */
  readonly restore: boolean;
}

export function editConfigStep(
  desired: ClickHouseArgs,
  server: ReplicaServerFacts,
  direction: Direction,
): Step {
  const { name, version } = server;
  const { from, to, restore } = direction;
  const files = formatEdited(desired, server);
  const edit = restore ? `put ${files} back` : `edit ${files}`;
  const reloads = reloadsZooKeeper(version);
  const mayReload = reloads || version === undefined;
  return editConfig.step({
    id: `edit ${name}`,
    host: name,
    args: {
      ...loginArgs(desired),
      ...searchArgs(desired, direction),
      nodes: nodesOf(to),
      left: nodesOf(from),
      restore,
    },
    says: reloads ? `${edit}: the cutover, since ClickHouse loads it by itself` : edit,
    brief: restore ? edit : files,
    undo: restore || mayReload ? undefined : "put the original back",
    pointOfNoReturn: mayReload ? true : undefined,
    // A server that was down may tell of another file once it runs.
    startsAgain: true,
  });
}

export function formatEdited({ configPath }: ClickHouseArgs, { configuration }: ReplicaServerFacts): string {
  return (
    configuration?.edited.map(({ path }) => path).join(", ") || (configPath ?? "the ZooKeeper configuration")
  );
}

export const editConfig = defineStep<Args, EditResults>({
  kind: "ck.edit",
  async observe(work) {
    const findings = await Promise.all((await readChanges(work, work.args)).map(observationOf));
    return findings.find(({ done }) => !done) ?? { done: true, found: findings[0]?.found ?? "" };
  },
  apply: async (work) => write(await readChanges(work, work.args)),
  async undo(work) {
    const { from, to, left } = work.args;
    const changes = await readChanges(work, { ...work.args, from: to, to: from, nodes: left, restore: true });
    // The original is kept before the first edit. If there is none, nothing was edited.
    await write(changes.filter(({ hasOriginal }) => hasOriginal));
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

/** What one file has, and what it should have. */
interface Change {
  readonly file: EditedFile;
  readonly before: Buffer;
  readonly after: Buffer;
  readonly nodes: Nodes;
  readonly wanted: Nodes;
  readonly hasOriginal: boolean;
  /** Whether it is the file that a rollback must restore. */
  readonly isOriginal: boolean;
}

/** By element. */
type Nodes = ReadonlyMap<string, readonly Node[]>;

async function observationOf({ file, nodes, wanted }: Change): Promise<Observation<never>> {
  const where = whereOf(file);
  if (await readCutOff(file)) return { done: false, where, found: "an interrupted write" };
  const [element = ""] = [...nodes.keys()].filter(
    (one) => !isDeepStrictEqual(nodes.get(one), wanted.get(one)),
  );
  const [has, should] = [nodes.get(element), wanted.get(element)];
  if (has && should)
    return { done: false, where, found: `it names ${formatNodes(has)}, not ${formatNodes(should)}` };
  return { done: true, where, found: `it names ${formatNodes([...nodes.values()][0] ?? [])}` };
}

async function write(changes: readonly Change[]): Promise<EditResults> {
  for (const { file, after, isOriginal } of changes) {
    if (isOriginal) await keepOriginal(file);
    await replaceContent(file, after);
  }
  const diffs = changes.map(({ file, before, after }) => {
    const change = { before: decodeText(before).text, after: decodeText(after).text };
    return { where: whereOf(file), diff: unifiedDiff(file.path, change, secretsIn(file.path)) };
  });
  return { diffs };
}

/** @throws Refusal if there is no file to edit, or one of them cannot be edited. Then none is. */
async function readChanges(work: Work<Args>, args: Args): Promise<Change[]> {
  const { host, world } = work;
  const { migration } = world;
  const configuration = await readConfiguration(serverOf(work), { ...args, migration });
  const configured = { name: host.name, configuration };
  const problems =
    configuration.edited.length === 0 ? [noPlace(configured, "migration")] : checkEditable(configured);
  if (problems.length > 0) throw new Refusal(problems);
  return Promise.all(
    configuration.edited.map(async ({ path, content: before = Buffer.alloc(0), elements }) => {
      const file = { host, migration, path };
      const nodes = new Map(elements.map((element) => [element, readNodes(before, { path, element })]));
      const current = { file, before, nodes };
      try {
        return await (args.restore
          ? restoring(current, args, configuration)
          : editing(current, args, configuration));
      } catch (error) {
        if (error instanceof EditError) throw new Refusal([{ where: whereOf(file), ...error.problem }]);
        throw error;
      }
    }),
  );
}

type Current = Pick<Change, "file" | "before" | "nodes">;

async function editing(current: Current, args: Args, { sidesOf }: Configuration): Promise<Change> {
  const { file, before, nodes } = current;
  const wanted = new Map([...nodes.keys()].map((element) => [element, args.nodes]));
  const isOriginal = await isToBeKept(file, sidesOf([...nodes.values()].flat()));
  return { ...current, wanted, after: writeEach(before, file.path, wanted), hasOriginal: false, isOriginal };
}

/**
 * If the original named the source, its nodes come back as the user wrote them (names, order). Any other element stays as
 * it is, unless it names the side that is left.
 */
async function restoring(current: Current, args: Args, { sidesOf }: Configuration): Promise<Change> {
  const { file, before, nodes } = current;
  const { host, path } = file;
  const original = await readOriginal(file);
  const had: Nodes = original ? listNodes(original, path) : new Map();
  const sidesOfOriginal = await sidesOn(host, args, [...had.values()].flat());
  const wanted = new Map(
    [...nodes].map(([element, now]) => {
      const then = had.get(element) ?? [];
      return [element, sidesOfOriginal(then).joined ? then : sidesOf(now).left ? args.nodes : now];
    }),
  );
  const isOurs =
    original !== undefined &&
    [...wanted].every(([element, some]) => some === had.get(element)) &&
    writeEach(original, path, nodes).equals(before);
  const after = isOurs ? original : writeEach(before, path, wanted);
  return { ...current, wanted, after, hasOriginal: original !== undefined, isOriginal: false };
}

function whereOf({ host, path }: EditedFile): string {
  return `${host.name}:${path}`;
}
