/**
 * Tries on every host what a move does there right after the fence, with its own temporary files. So the preview
 * already reports a login without root, or tools that are too old.
 */
import { defineProblem, CommandFailed, HostUnreachable, Refusal, type Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { look } from "../../host/look";

/**
 * @throws Refusal with what was found on any host. Hosts that cannot be reached are reported where they are observed.
 */
export async function tryHosts(runtime: Pick<RuntimeContext, "host" | "hostNames">): Promise<void> {
  const found = await Promise.all(runtime.hostNames.map((name) => problemFor(runtime.host(name))));
  if (found.flat().length > 0) throw new Refusal(found.flat());
}

async function problemFor(host: Host): Promise<readonly Problem[]> {
  try {
    const { stdout } = await host.script("id -u; id -un; mktemp -d");
    const [id, user, folder = ""] = stdout.split("\n");
    if (!folder.startsWith("/"))
      throw new CommandFailed(host.name, "mktemp", { code: 0, output: "no temporary folder" });
    const problems = await useFiles(host, folder);
    return id === "0" ? problems : [notRoot(host.name, String(user))];
  } catch (error) {
    if (error instanceof HostUnreachable) return [];
    if (error instanceof Refusal) return error.problems;
    if (error instanceof CommandFailed) return [toolFailed(error)];
    throw error;
  }
}

/** Uses the same scripts that move data and edit files, in a turn as in a run. */
async function useFiles(host: Host, folder: string): Promise<Problem[]> {
  try {
    const mine = host.inTurn({ file: `${folder}/turn`, owner: "preflight" });
    await mine.writeFile(`${folder}/file`, `tried${"\0".repeat(100)}`);
    const stream = await mine.readStream(`${folder}/file`, { start: 1, withoutPadding: true });
    for await (const _ of stream);
    await look(host, TOOLS);
    const met = await Promise.all(
      Array.from({ length: CHANNELS }, (_, at) =>
        look(host, MEET, { args: [folder, `${at}`, `${CHANNELS}`] }),
      ),
    );
    return met.every((found) => found("met").length > 0) ? [] : [fewChannels(host.name)];
  } finally {
    await host.run(["rm", "-rf", "--", folder]);
  }
}

/** A tool that is missing prints nothing, and in a pipe that would pass for "nothing found". */
const TOOLS = `
fails() { echo "$1 is missing, or does not work as GNU's" >&2; exit 1; }
for tool in cmp flock getent pgrep readlink sha256sum stat timeout xargs; do command -v "$tool" >/dev/null || fails "$tool"; done
[ "$(echo a b | awk '{ print $2 }')" = b ] || fails awk
[ "$(find / -maxdepth 0 -printf %f)" = / ] || fails find
[ "$(echo a | sed -E 's/(a)/b/')" = b ] || fails sed
printf 'a\\0b\\0' | grep -qzx b || fails grep
[ "$(printf 'b:\\na:\\n' | sort | cut -d : -f 1 | tr -d '\\n')" = ab ] || fails "sort, cut or tr"`;

/** The lock, the journal, the log's reader, a shell, and a file that is read while one is written. More wait: `ssh/link.ts`. */
const CHANNELS = 6;

/** $1 folder $2 a name of its own $3 how many. Waits up to 10 s until all run at the same time, unless one has given up. */
const MEET = `
folder=$1 wanted=$3
: >"$folder/met.$2"
for _ in $(seq 200); do
  [ ! -e "$folder/late" ] || exit 0
  set -- "$folder"/met.*
  [ $# -lt "$wanted" ] || { echo met=all; exit 0; }
  sleep 0.05
done
: >"$folder/late"`;

const fewChannels = defineProblem("ssh-sessions-too-few", (where: string) => ({
  where,
  found: `an SSH server that does not run ${CHANNELS} programs on one connection at the same time`,
  expected: `at least ${CHANNELS}: a move would wait for itself`,
  fix: "Set MaxSessions 10 in its sshd_config, which is the default.",
}));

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
    found: `that its tools fail: ${said || `exit code ${code}`}`,
    expected: "GNU coreutils 8.20 or newer, diffutils, findutils, procps and util-linux",
    fix: "Install or update them.",
  };
});
