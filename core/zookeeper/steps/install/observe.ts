/** Observes the servers of a managed ensemble: which of its files are on each host, and what each server answers. */
import type { RuntimeContext } from "../definition/runtime";
import type { SrvrAnswer } from "../../protocol/srvr";
import { renderConfigFiles, getFileEncoding, SECRET_MODE, type ConfigFile } from "../../config/config-files";
import type { EnsembleArgs } from "../../config/args";
import { RENAMED_MYID } from "../../server/disable";
import { toMemberData, type MemberData } from "../../server/member-data";
import { listServerFiles } from "../../server/data/data-directory";
import type { HostFacts } from "./preflight";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";

const findExposedFilesScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-exposed-files.sh",
).returning((output) => output.all("exposed"));

export interface ServerState {
  readonly name: string;
  readonly javaMajor: number;
  /** Whether the release is unpacked in its home directory. */
  readonly unpacked: boolean;
  /** `no answer` means that the server is running and may be serving, but did not report its mode. */
  readonly mode: "down" | "no quorum" | "no answer" | "leader" | "follower" | "standalone";
  /**
   * The content of each existing configuration file, by path. A file with secrets is omitted if other users can read
   * it.
   */
  readonly files: ReadonlyMap<string, string>;
  readonly data: MemberData;
}

export interface ObservedInstallation {
  readonly servers: readonly ServerState[];
}

/** @param hosts the facts from a successful preflight, so every host is reachable and has Java */
export async function observeServers(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  hosts: readonly HostFacts[],
): Promise<ObservedInstallation> {
  return { servers: await Promise.all(hosts.map((facts) => observeServer(runtime, args, facts))) };
}

async function observeServer(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  { name, seen }: HostFacts,
): Promise<ServerState> {
  const javaMajor = seen?.java?.major ?? 0;
  const host = runtime.host(name);
  const wanted = renderConfigFiles(args, name, javaMajor);
  // The files are listed before the server is queried, so that a serving server never appears to be behind its own
  // files.
  const dataFiles = await listServerFiles(host, args);
  const [answer, exposed, ...contents] = await Promise.all([
    runtime.ensemble("target").server(name).status(),
    findExposedSecrets(host, wanted),
    ...wanted.map(({ path }) => host.readFile(path)),
  ]);
  const mode = toServerMode(answer);
  const files = new Map<string, string>();
  for (const [index, file] of wanted.entries()) {
    const content = exposed.includes(file.path) ? undefined : contents[index];
    if (content !== undefined) files.set(file.path, content.toString(getFileEncoding(file)));
  }
  // Accept a renamed myid on a stopped server: a migration renames it to disable the server, and the next start renames
  // it back.
  const myid = `${args.dataDir}/myid`;
  const renamed = files.has(myid) ? undefined : await host.readFile(`${args.dataDir}/${RENAMED_MYID}`);
  if (renamed && mode === "down") files.set(myid, renamed.toString("utf8"));
  return {
    name,
    javaMajor,
    unpacked: seen?.unpacked ?? false,
    mode,
    files,
    data: toMemberData(name, { ...dataFiles, answer }),
  };
}

/** Returns the paths of the files with secrets that other users can read. */
export async function findExposedSecrets(host: Host, files: readonly ConfigFile[]): Promise<string[]> {
  const args = files.flatMap(({ path, mode }) => (mode === SECRET_MODE ? path : []));
  return args.length === 0 ? [] : host.query(findExposedFilesScript, { args });
}

function toServerMode(answer: SrvrAnswer): ServerState["mode"] {
  if (answer.kind === "notServing") return "no quorum";
  if (answer.kind === "refused") return "down";
  if (answer.kind !== "serving") return "no answer";
  const mode = answer.mode;
  return mode === "leader" || mode === "standalone" ? mode : "follower";
}
