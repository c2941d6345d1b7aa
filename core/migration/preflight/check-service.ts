/**
 * Compares the source's `start` and `stop` with what really runs each server. Both are first used while writes are
 * paused: `stop` in the move, `start` in the rollback. A command that we do not understand is believed.
 */
import { posix } from "node:path";
import { defineProblem, ifReachable, type Problem } from "../../engine/errors";
import { ifKnown } from "../../engine/fact";
import { look } from "../../host/look";
import type { Ensemble, Server } from "../../zookeeper/server/ensemble";
import type { EnsembleFacts, SeenServer } from "../../zookeeper/observation/observe";
import { pathSeenBy } from "../../zookeeper/discovery/running-config";
import { commandsOf, formatSupervisor } from "../../zookeeper/discovery/supervisor";
import { areKnown, programsIn, type Words } from "./programs-in";
import type { Supervisor, Commands } from "../../zookeeper/config/supervisor-schema";

type Verb = keyof Commands;

export async function checkServiceCommands(ensemble: Ensemble, facts: EnsembleFacts): Promise<Problem[]> {
  if (ensemble.managed) return [];
  const each = facts.servers.map(async ({ server: { name }, seen }) =>
    seen?.process.state === "known" ? ifReachable(checkServer(ensemble.server(name), seen)) : [],
  );
  return (await Promise.all(each)).flatMap((problems) => problems ?? []);
}

async function checkServer(server: Server, seen: SeenServer): Promise<Problem[]> {
  const commands = server.ensemble.commandsOn(server.name);
  const supervisor = ifKnown(seen.supervisor);
  if (supervisor?.restarts && /\b(zkServer(\.sh)?|p?kill|killall)\b/.test(commands.stop))
    return [restartsServer(server.name, supervisor, commands.stop)];
  const each = (["start", "stop"] as const).map(async (verb) => {
    const [words, ...more] = programsIn(commands[verb]);
    // Variables may name another configuration.
    if (!words || more.length > 0 || !areKnown(words) || /\b[A-Z_]+=/.test(commands[verb])) return [];
    const why = await whyOtherServer(server, seen, words);
    return why === undefined ? [] : [otherServer({ server, verb, supervisor }, why)];
  });
  return (await Promise.all(each)).flat();
}

async function whyOtherServer({ host }: Server, seen: SeenServer, words: Words): Promise<string | undefined> {
  const [pid, config] = [ifKnown(seen.process)?.pid, ifKnown(seen.config)];
  const at = words.findIndex((word) => /(^|\/)(systemctl|zkServer\.sh)$/.test(word));
  const [program = "", ...args] = words.slice(at);
  if (at === -1 || pid === undefined || !config) return undefined;
  if (program.endsWith("systemctl")) {
    const [, ...units] = args.filter((arg) => !arg.startsWith("-"));
    const [found] = (await look(host, IN_UNIT, { args: [String(pid), ...units] }))("other");
    return found === undefined ? undefined : `while pid ${pid} does not run in ${units.join(", ")}`;
  }
  const [folder, , file = "zoo.cfg"] =
    args[0] === "--config" ? args.slice(1) : [`${posix.dirname(program)}/../conf`, ...args];
  const path = file.startsWith("/") ? file : `${folder}/${file}`;
  if (config.path === undefined || !path.startsWith("/")) return undefined;
  const paths = [path, pathSeenBy(pid, config.path), pathSeenBy(pid, path)];
  const [found] = (await look(host, SAME_SERVER, { args: paths }))("other");
  // If no file is named, zkEnv.sh may choose another folder than conf/.
  if (found === "missing") return path === file ? `but ${path} does not exist` : undefined;
  return found === undefined
    ? undefined
    : `which uses ${posix.normalize(path)}, while the server runs on ${config.path}`;
}

/**
 * $1 pid, then units. A target or a unit that starts a container does not have the process in its cgroup. Without systemd,
 * `check-commands.ts` refuses.
 */
const IN_UNIT = `
pid=$1; shift
[ -d /run/systemd/system ] && [ "$(readlink "/proc/$pid/ns/pid")" = "$(readlink /proc/self/ns/pid)" ] || exit 0
for unit in "$@"; do
  id=$(systemctl show -p Id "$unit") || exit 1
  case $id in *.service) ! grep -qF "/\${id#Id=}" "/proc/$pid/cgroup" || exit 0 ;; *) exit 0 ;; esac
done
echo other=unit`;

/** $1 the file that zkServer.sh would read $2 the server's $3 the first, as the server sees it. The script finds the process by a file in dataDir. */
const SAME_SERVER = `
data() { sed -n 's/^[[:space:]]*dataDir[[:space:]]*=[[:space:]]*//p' "$1" | tail -n 1; }
[ -e "$1" ] || [ -e "$3" ] || echo other=missing
[ ! -e "$1" ] || [ "$(data "$1")" = "$(data "$2")" ] || echo other=file`;

/** The supervisor would start the server again during the move, and in a rollback beside our own start command. */
const restartsServer = defineProblem(
  "supervisor-restarts-server",
  (where: string, by: Supervisor, stop: string) => ({
    where,
    found: `a server that ${formatSupervisor(by)} starts again after "${stop}"`,
    expected: "the supervisor's own commands",
    fix: `Leave out source.stop and source.start. They are then ${commandsOf(by).stop} and ${commandsOf(by).start}.`,
  }),
);

interface Claim {
  readonly server: Server;
  readonly verb: Verb;
  readonly supervisor?: Supervisor;
}

const otherServer = defineProblem(
  "command-not-for-server",
  ({ server, verb, supervisor }: Claim, why: string) => ({
    where: `source.${verb} on ${server.name}`,
    found: `"${server.ensemble.commandsOn(server.name)[verb]}", ${why}`,
    expected: `a command that ${verb}s this server`,
    fix: supervisor
      ? `Leave it out. It is then ${commandsOf(supervisor)[verb]}.`
      : "Correct it, or start the server by the command that you name.",
  }),
);
