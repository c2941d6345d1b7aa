/** Observes the servers of a managed ensemble: which of its files are on each host, and what each server answers. */
import type { RuntimeContext } from "../runtime";
import type { SrvrAnswer } from "../status";
import { configFiles } from "../config-files";
import type { EnsembleArgs } from "../args";
import { RENAMED_MYID } from "../disable";
import type { HostFacts } from "./preflight";

export interface ServerState {
  readonly name: string;
  readonly javaMajor: number;
  /** Whether the release is unpacked where it should be. */
  readonly unpacked: boolean;
  /** `no answer`: the server runs and may serve, but its answer does not tell. */
  readonly mode: "down" | "no quorum" | "no answer" | "leader" | "follower" | "standalone";
  /** Content of each configuration file that exists. */
  readonly files: ReadonlyMap<string, string>;
}

export interface EnsembleObserved {
  readonly servers: readonly ServerState[];
}

/** @param hosts from a preflight without problems: every host was reached and has Java */
export async function observeServers(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  hosts: readonly HostFacts[],
): Promise<EnsembleObserved> {
  return { servers: await Promise.all(hosts.map((facts) => observeServer(runtime, args, facts))) };
}

async function observeServer(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  { name, seen }: HostFacts,
): Promise<ServerState> {
  const javaMajor = seen?.java?.major ?? 0;
  const host = runtime.host(name);
  const paths = configFiles(args, name, javaMajor).map((file) => file.path);
  const [answer, ...contents] = await Promise.all([
    runtime.ensemble("target").server(name).status(),
    ...paths.map((path) => host.readFile(path)),
  ]);
  const mode = modeOf(answer);
  const files = new Map<string, string>();
  contents.forEach((content, index) => {
    const path = paths[index];
    if (content !== undefined && path !== undefined) files.set(path, content.toString("utf8"));
  });
  // A move that continued without this server has renamed its myid. Starting the server renames it back.
  const myid = `${args.dataDir}/myid`;
  const renamed = files.has(myid) ? undefined : await host.readFile(`${args.dataDir}/${RENAMED_MYID}`);
  if (renamed && mode === "down") files.set(myid, renamed.toString("utf8"));
  return { name, javaMajor, unpacked: seen?.unpacked ?? false, mode, files };
}

function modeOf(answer: SrvrAnswer): ServerState["mode"] {
  if (answer.kind === "notServing") return "no quorum";
  if (answer.kind === "refused") return "down";
  if (answer.kind !== "serving") return "no answer";
  const mode = answer.mode;
  return mode === "leader" || mode === "standalone" ? mode : "follower";
}
