/** The files in which a consumer names ZooKeeper's servers, and what the preview shows and checks of them. */
import { createHash } from "node:crypto";
import { unifiedDiff, type FindSecrets } from "../editors/edit";
import { EditError } from "../editors/errors";
import { decodeText } from "../editors/text";
import { defineProblem, type Problem } from "../engine/errors";
import { readCutOff } from "../journal/in-place";
import { checkReplace } from "../journal/replaceable";
import type { Host } from "../host/contract";
import type { RuntimeContext } from "../zookeeper/steps/definition/runtime";
import type { Ensemble, FromTo } from "../zookeeper/server/ensemble";
import { sidesOn } from "./connected";

/** How one file is read and written. Servers are `host:port`, or only `host` if the file has them so. */
export interface ConfigFile {
  readonly path: string;
  /** If the driver has read it already. */
  readonly content?: Buffer;
  /** The settings that hold a list of servers, by any names that `read` and `write` know. */
  readonly settings: readonly string[];
  /** @throws EditError */
  read(content: Buffer, setting: string): readonly string[];
  /** Changes no other byte. @throws EditError */
  write(content: Buffer, setting: string, servers: readonly string[]): Buffer;
  /** What a diff must not show. */
  readonly findSecrets: FindSecrets;
  /** Lines around each change in a diff. @default 3 */
  readonly context?: number;
}

/** Without `content` if there is no such file. */
export interface FoundFile extends ConfigFile {
  readonly host: string;
}

/** By setting. */
export type Servers = ReadonlyMap<string, readonly string[]>;

export interface OnHost {
  readonly runtime: RuntimeContext;
  readonly host: Host;
}

export function loadFiles({ runtime, host }: OnHost, files: readonly ConfigFile[]): Promise<FoundFile[]> {
  const read = async (path: string) => {
    const [cutOff, file] = await Promise.all([
      readCutOff({ host, migration: runtime.migration, path }),
      host.readFile(path, { checkLinks: true }),
    ]);
    return cutOff ?? file;
  };
  return Promise.all(
    files.map(async (file) => ({
      ...file,
      host: host.name,
      content: file.content ?? (await read(file.path)),
    })),
  );
}

/** `ck1:/etc/metrika.xml` */
export function placeOf({ host, path }: Pick<FoundFile, "host" | "path">): string {
  return `${host}:${path}`;
}

export function readAll(file: ConfigFile, content: Buffer): Servers {
  return new Map(file.settings.map((setting) => [setting, file.read(content, setting)]));
}

export function writeAll(file: ConfigFile, content: Buffer, wanted: Servers): Buffer {
  return [...wanted].reduce((edited, [setting, servers]) => file.write(edited, setting, servers), content);
}

export function naming({ settings }: ConfigFile, { addresses }: Ensemble): Servers {
  return new Map(settings.map((setting) => [setting, addresses]));
}

/** A unified diff, with secrets masked. */
export function diffOf(file: ConfigFile, before: Buffer, after: Buffer): string[] {
  const change = { before: decodeText(before).text, after: decodeText(after).text, context: file.context };
  return unifiedDiff(file.path, change, file.findSecrets);
}

/** By `host:path`. A file that is missing, cannot be edited or stays as it is has none: a problem names the first two. */
export function diffsOf(files: readonly FoundFile[] = [], to: Ensemble): Record<string, string[]> {
  const diffs = files.map(({ content, ...file }) => {
    const path = placeOf(file);
    const diff =
      content &&
      unlessBroken(() => diffOf({ ...file, path }, content, writeAll(file, content, naming(file, to))));
    return [path, diff ?? []] as const;
  });
  return Object.fromEntries(diffs.filter(([, diff]) => diff.length > 0));
}

/** By `host:path`. A reviewed plan is not carried out if a file has changed since. */
export function checksumsOf(files: readonly FoundFile[] = []): Record<string, string> {
  const sum = (content: Buffer) => `sha256 ${createHash("sha256").update(content).digest("hex")}`;
  return Object.fromEntries(
    files.flatMap((file) => (file.content ? [[placeOf(file), sum(file.content)]] : [])),
  );
}

/** Undefined if an editor refuses. */
export function unlessBroken<Value>(edit: () => Value): Value | undefined {
  try {
    return edit();
  } catch (error) {
    if (error instanceof EditError) return undefined;
    throw error;
  }
}

export const missingFile = defineProblem("config-file-missing", (file: FoundFile) => ({
  where: placeOf(file),
  found: "no such file",
  expected: "the file that names ZooKeeper's servers",
  fix: "Correct the path, or put the file back.",
}));

export interface FileProblems {
  /** What keeps the file from being edited. */
  readonly unwritable: readonly Problem[];
  /** Settings that name anything but servers of `from`. */
  readonly foreign: readonly Problem[];
}

/** For a driver whose files are not checked against what its servers have loaded. */
export async function checkFile(context: OnHost & FromTo, file: FoundFile): Promise<FileProblems> {
  const { host, from, to } = context;
  const { content } = file;
  const where = placeOf(file);
  if (!content) return { unwritable: [missingFile(file)], foreign: [] };
  try {
    const servers = readAll(file, content);
    const changes = !writeAll(file, content, naming(file, to)).equals(content);
    const [sidesOf, unwritable] = await Promise.all([
      sidesOn(host, context, [...servers.values()].flat()),
      changes ? checkReplace(host, file.path) : [],
    ]);
    const others = [...servers].flatMap(([setting, all]) => {
      const some = all.filter((server) => !sidesOf([server]).isFrom);
      return some.length > 0 ? [`${some.join(", ")} in ${setting}`] : [];
    });
    return { unwritable, foreign: others.map((found) => namesOtherServers(where, found, from)) };
  } catch (error) {
    if (error instanceof EditError) return { unwritable: [{ where, ...error.problem }], foreign: [] };
    throw error;
  }
}

const namesOtherServers = defineProblem(
  "config-names-other-servers",
  (where: string, found: string, from: Ensemble) => ({
    where,
    found,
    expected: `only servers of the ${from.side}: ${from.connectString}`,
    fix: "Is this the file that the program uses? If these are the same servers, write them with these addresses.",
  }),
);
