/**
 * Tries on every host what a move does there right after the fence, with its own temporary files. So the preview
 * already reports a login without root, or tools that are too old.
 */
import { defineProblem, CommandFailed, HostUnreachable, Refusal, type Problem } from "../../engine/errors";
import type { Host } from "../../transports/contract";
import type { RuntimeContext } from "../../zookeeper/runtime";
import { hostMapsOf } from "../args";
import type { MigrationArgs } from "../args";

/**
 * @throws Refusal with what was found on any host. Hosts that cannot be reached are reported where they are observed.
 */
export async function tryHosts(runtime: RuntimeContext, args: MigrationArgs): Promise<void> {
  const names = [...new Set(hostMapsOf(args).flatMap(Object.keys))];
  const found = await Promise.all(names.map((name) => problemFor(runtime.host(name))));
  if (found.flat().length > 0) throw new Refusal(found.flat());
}

async function problemFor(host: Host): Promise<readonly Problem[]> {
  try {
    const { stdout } = await host.script("id -u; id -un; mktemp -d");
    const [id, user, folder = ""] = stdout.split("\n");
    await useFiles(host, folder);
    return id === "0" ? [] : [notRoot(host.name, String(user))];
  } catch (error) {
    if (error instanceof HostUnreachable) return [];
    if (error instanceof Refusal) return error.problems;
    if (error instanceof CommandFailed) return [toolFailed(error)];
    throw error;
  }
}

/** Uses the same scripts that move data and edit files, in a turn as in a run. */
async function useFiles(host: Host, folder: string): Promise<void> {
  try {
    const mine = host.inTurn({ file: `${folder}/turn`, owner: "preflight" });
    await mine.writeFile(`${folder}/file`, `tried${"\0".repeat(100)}`);
    const stream = await mine.readStream(`${folder}/file`, { start: 1, withoutPadding: true });
    for await (const _ of stream);
  } finally {
    await host.run(["rm", "-rf", "--", folder]);
  }
}

const notRoot = defineProblem("login-not-root", (where: string, user: string) => ({
  where,
  found: `a login as ${user}, who is not root`,
  expected: "root, or a user with sudo",
  fix: `Set hosts.${where}.sudo: true, or connection.user: root.`,
}));

const toolFailed = defineProblem("host-tools-broken", ({ host, exitCode: code, output }: CommandFailed) => {
  const said = output.trim().split("\n").at(-1);
  return {
    where: host,
    found: `writing and reading a small file failed: ${said || `exit code ${code}`}`,
    expected: "GNU coreutils 8.20 or newer, diffutils, findutils, procps and util-linux",
    fix: "Install or update them.",
  };
});
