/**
 * Edits the file that holds ClickHouse's ZooKeeper nodes, and puts it back. If only the nodes have changed since, the
 * original is restored byte for byte. If somebody has edited the file by hand, those edits are kept and only the nodes
 * are restored.
 */
import { isDeepStrictEqual } from "node:util";
import type { Direction } from "../../consumer";
import { unifiedDiff } from "../../editors/edit";
import { EditError } from "../../editors/errors";
import { decodeText } from "../../editors/text";
import { isTakenOut, Refusal } from "../../engine/errors";
import type { EditArgs, EditResult } from "../../engine/file-edit";
import type { Step } from "../../engine/step";
import { readCutOff, type EditedFile } from "../../journal/in-place";
import { isToBeKept, keepOriginal, readEdited, readOriginal, replaceContent } from "../../journal/originals";
import { defineStep, type Work } from "../../step-kind";
import { sidesNamed } from "../../zookeeper/named-servers";
import * as file from "../config-file";
import type { ClickHouseDesired } from "../desired";
import type { ReplicaServerFacts } from "../observe";

interface Args extends EditArgs, file.ConfigLocation {
  /** Nodes of the side that ClickHouse joins. */
  readonly nodes: readonly file.Node[];
  /** Nodes of the side that ClickHouse leaves. */
  readonly left: readonly file.Node[];
  /** Whether to put back the file that the user had. */
  readonly restore: boolean;
}

export function editConfigStep(
  { configPath: path, element }: ClickHouseDesired,
  { name }: ReplicaServerFacts,
  { from, to, restore }: Direction,
): Step {
  return editConfig.step({
    id: `edit ${name}`,
    host: name,
    args: { path, element, nodes: file.nodesOf(to), left: file.nodesOf(from), restore },
    says: restore ? `put ${path} back` : `edit ${path}`,
    brief: restore ? undefined : path,
    undo: restore ? undefined : "put the original back",
  });
}

export const editConfig = defineStep<Args, EditResult>({
  kind: "ck.edit",
  async look(work) {
    const { args } = work;
    if (await readCutOff(fileOf(work))) return { done: false, found: "an interrupted write" };
    const config = await readConfig(work);
    const nodes = read(work, config);
    const wanted = args.restore ? await nodesBefore(work, config) : args.nodes;
    const done = isDeepStrictEqual(nodes, wanted);
    return { done, found: `it names ${file.sayNodes(nodes)}${done ? "" : `, not ${file.sayNodes(wanted)}`}` };
  },
  async apply(work) {
    const { args } = work;
    if (args.restore) return putBack(work);
    const before = await readConfig(work);
    const edited = write(work, before, args.nodes);
    if (await isOriginal(work, before)) await keepOriginal(fileOf(work));
    await replaceContent(fileOf(work), edited);
    return diffOf(args.path, before, edited);
  },
  async undo(work) {
    // The original is kept before the first edit. If there is none, nothing was edited.
    if (await readOriginal(fileOf(work))) await putBack(work);
  },
  canStayAsItIs: async ({ step }, failure) => isTakenOut(failure, step.host),
});

async function isOriginal(work: Work<Args>, config: Buffer): Promise<boolean> {
  const { host, args } = work;
  const servers = (nodes: readonly file.Node[]) => nodes.map((node) => `${node.host}:${node.port}`);
  const sides = { joined: servers(args.nodes), left: servers(args.left) };
  return isToBeKept(fileOf(work), await sidesNamed(host, servers(read(work, config)), sides));
}

async function putBack(work: Work<Args>): Promise<EditResult> {
  const [current, original] = await Promise.all([readConfig(work), readOriginal(fileOf(work))]);
  const back = write(work, current, await nodesBefore(work, current));
  const isOurs = original && write(work, original, read(work, current)).equals(current);
  const written = isOurs ? original : back;
  await replaceContent(fileOf(work), written);
  return diffOf(work.args.path, current, written);
}

/**
 * If an original was kept, these are the nodes as the user wrote them (names, order). Without an original, the file was
 * never edited. It then stays as it is, unless it names the side that is left.
 */
async function nodesBefore(work: Work<Args>, current: Buffer): Promise<readonly file.Node[]> {
  const { args } = work;
  const original = await readOriginal(fileOf(work));
  if (original) return read(work, original);
  const nodes = read(work, current);
  return file.namesAny(nodes, args.left) ? args.nodes : nodes;
}

function diffOf(path: string, before: Buffer, after: Buffer): EditResult {
  const change = { before: decodeText(before).text, after: decodeText(after).text };
  return { diff: unifiedDiff(path, change, file.secretsIn(path)) };
}

function write(work: Work<Args>, config: Buffer, nodes: readonly file.Node[]): Buffer {
  return orRefuse(work, () => file.writeNodes(config, work.args, nodes));
}

function read(work: Work<Args>, config: Buffer): readonly file.Node[] {
  return orRefuse(work, () => file.readNodes(config, work.args));
}

function orRefuse<T>({ host, args }: Work<Args>, act: () => T): T {
  try {
    return act();
  } catch (error) {
    if (!(error instanceof EditError)) throw error;
    throw new Refusal([{ where: `${host.name}:${args.path}`, ...error.complaint }]);
  }
}

/** The file as it is now. */
function readConfig(work: Work<Args>): Promise<Buffer> {
  return readEdited(fileOf(work), "ClickHouse's configuration");
}

function fileOf({ host, world, args }: Work<Args>): EditedFile {
  return { host, migration: world.migration, path: args.path };
}
