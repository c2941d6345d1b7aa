/**
 * Warns of files and servers that configuration management seems to own. After the move, its agent would put the old
 * addresses back into a consumer's file, and try to start the old servers.
 */
import { ifReachable } from "../../engine/errors";
import { tryObserve, getKnownValue, knownFact } from "../../engine/fact";
import { defineScript, type ScriptOutput } from "../../host/script";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ForwardFacts } from "./facts";

export const findManagementSignsScript = defineScript<{ path: string }>(
  __dirname,
  "scripts/find-management-signs.sh",
).returning(parseManagementSigns);

/** @param stopsSource whether the move stops the old servers */
export async function warnOfConfigManagement(
  runtime: RuntimeContext,
  { ensemble, consumers }: Pick<ForwardFacts, "ensemble" | "consumers">,
  stopsSource: boolean,
): Promise<string[]> {
  const edited = consumers.flatMap(({ files = [] }) => files.filter(({ content }) => content));
  const stopped = ensemble.servers.map(({ server, seen }) => ({
    host: server.name,
    path: getKnownValue(seen?.config)?.path ?? "",
  }));
  const [files, servers] = await Promise.all([
    describeManagedFiles(runtime, edited),
    describeManagedFiles(runtime, stopsSource ? stopped : []),
  ]);
  return [
    ...files.map(
      (found) =>
        `${found}. It would undo our edit. Suspend it there before the move, and give it the new addresses before you resume it ${RUNBOOK_REFERENCE}`,
    ),
    ...servers.map(
      (found) =>
        `${found}. It would try to start the old servers again, which stay disabled. Take ZooKeeper out of it before the move ${RUNBOOK_REFERENCE}`,
    ),
  ];
}

const RUNBOOK_REFERENCE = "(docs/runbook.md, Configuration management)";

/**
 * @returns one line for each distinct finding, such as `ck1, ck2: /etc/metrika.xml looks managed (a comment names
 *   Puppet)`
 */
async function describeManagedFiles(
  runtime: RuntimeContext,
  files: readonly { host: string; path: string }[],
): Promise<string[]> {
  const found = await Promise.all(
    files.map(async ({ host, path }) => {
      const asked = runtime.host(host).query(findManagementSignsScript, { path });
      const seen = await ifReachable(tryObserve("its signs", asked.then(knownFact)));
      if (seen?.state !== "known")
        return { host, what: `${path || "ZooKeeper"} may be managed (we could not look)` };
      const signs = seen.value;
      return {
        host,
        what: signs.length > 0 ? `${path || "ZooKeeper"} looks managed (${signs.join(", ")})` : "",
      };
    }),
  );
  const distinct = [...new Set(found.map(({ what }) => what))].filter(Boolean);
  const listHostsWithFinding = (what: string) =>
    found.flatMap((finding) => (finding.what === what ? [finding.host] : []));
  return distinct.map((what) => `${listHostsWithFinding(what).join(", ")}: ${what}`);
}

/** Patterns that identify each tool in file headers, processes and cron jobs. */
const TOOLS: Readonly<Record<string, RegExp>> = {
  Puppet: /\bpuppet/i,
  Chef: /\b(chef|cinc)\b/i,
  Ansible: /\bansible/i,
  Salt: /\bsalt(stack|-minion|-call)?\b/i,
  CFEngine: /\b(cfengine|cf-execd|cf-agent)/i,
  "Cloudera Manager": /\b(cloudera.(scm|manager)|cmf-agent)/i,
  Ambari: /\bambari/i,
};

const HEADER =
  /managed|generated|maintained|controlled|do not (edit|modify|change)|will be (lost|overwritten|reverted)/i;

/** Returns only fixed descriptions, never the matched text, because a file or a command line may contain secrets. */
function parseManagementSigns(output: ScriptOutput): string[] {
  const findTools = (lines: readonly string[]) =>
    Object.keys(TOOLS).filter((tool) => lines.some((line) => TOOLS[tool]?.test(line)));
  const comments = output.all("comment").filter((line) => HEADER.test(line));
  const named = findTools(comments);
  const isMarked = comments.some((line) =>
    /do not|will be|(managed|generated) (by|with|via)|auto.?generated/i.test(line),
  );
  return [
    ...(named.length > 0
      ? [`a comment names ${named.join(" and ")}`]
      : isMarked
        ? ["a comment says so"]
        : []),
    ...findTools(output.all("agent")).map((tool) => `${tool} runs on the host`),
  ];
}
