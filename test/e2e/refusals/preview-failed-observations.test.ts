/**
 * Makes each host query of a preview fail or return nothing, one at a time. The preview must then refuse or report the
 * gap, and never pass while silently omitting a finding.
 *
 * The queries are recorded from a baseline preview that has a finding of every kind.
 */
import { Duplex } from "node:stream";
import { CommandFailed } from "../../../core/engine/errors";
import { DialFailed, type Host, type Script } from "../../../core/host/contract";
import type { Arguments } from "../../lab/arguments";
import { openNativeSession, type ZooKeeperSession } from "../../lab/zookeeper-session";
import { runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import type * as ssh from "../../../core/host/ssh";
import { queryClickHouse } from "../../lab/clickhouse";
import { filterByRole } from "../../lab/layout";

type FailureMode = "fails" | "answers nothing";

const observations = new Set<string>();
let injectedFailure: { readonly to: string; readonly how: FailureMode } | undefined;

jest.mock("../../../core/host/ssh", () => {
  const real = jest.requireActual<typeof ssh>("../../../core/host/ssh");
  return {
    ...real,
    openHost: async (...args: Parameters<typeof real.openHost>) =>
      wrapHostWithFailureInjection(await real.openHost(...args)),
  };
});

const createEmptyStream = () =>
  new Duplex({
    read() {
      this.push(null);
    },
    write: (_chunk, _encoding, done) => done(),
  });
const NO_OUTPUT = { code: 0, stdout: "", stderr: "" };

type AnyScript = Script<unknown, unknown>;

/** The empty result of each `Host` method that reads from a host. */
const EMPTY_RESULTS: Readonly<Record<string, (script: AnyScript) => unknown>> = {
  run: () => NO_OUTPUT,
  exec: (script) => script.parse(NO_OUTPUT),
  query(script) {
    throw new CommandFailed("a host", script.name, { code: 0, output: "its output is incomplete" });
  },
  userCommand: () => NO_OUTPUT,
  readFile: () => undefined,
  readRange: () => undefined,
  readStream: createEmptyStream,
  dial: createEmptyStream,
  spawn: () => ({ firstLine: "", release: async () => undefined }),
};

/** Names an observation so that the same script, file or port counts once for all hosts of a role. */
function buildObservationKey(host: Host, method: string, what: unknown): string {
  if (typeof what === "object" && what !== null && "render" in what)
    return buildObservationKey(host, method, (what as AnyScript).name);
  const text = typeof what === "number" ? `${what}` : String(what).replace(/tmp\.\w+|\d\w*/g, "N");
  return `${host.name.replace(/\d+$/, "")} ${method} ${text}`;
}

function wrapHostWithFailureInjection(host: Host): Host {
  return new Proxy(host, {
    get(_, method: string) {
      const own: unknown = Reflect.get(host, method);
      if (typeof own !== "function") return own;
      const nothing = EMPTY_RESULTS[method];
      if (!nothing) return own.bind(host) as unknown;
      return async (...args: unknown[]) => {
        const name = buildObservationKey(host, method, args[0]);
        if (!injectedFailure) observations.add(name);
        if (injectedFailure?.to !== name) return own.apply(host, args) as unknown;
        if (injectedFailure.how === "answers nothing") return nothing(args[0] as AnyScript);
        if (method === "dial") throw new DialFailed(host.name, "failed", { reason: "made to fail", fix: "" });
        throw new CommandFailed(host.name, method, { code: 1, output: "made to fail" });
      };
    },
  });
}

let scene: Scene;
let client: ZooKeeperSession;
beforeAll(async () => {
  const sourceSettings = ["maxSessionTimeout=90000", "skipACL=yes", "fancy=1"];
  scene = await Scene.openWithoutTarget({
    scenario: "clickhouse",
    znodes: 50,
    metrics: false,
    sourceSettings,
  });
  // Creates system.query_log now, so that the table does not appear between two previews.
  for (const host of filterByRole(scene.lab.specs, "clickhouse"))
    await queryClickHouse(host, "SYSTEM FLUSH LOGS");
  client = await openNativeSession(scene.lab.inventory.old);
  await scene.runOnHost("zk-old1", "sed -i '1i # Managed by Puppet' /opt/zookeeper-3.4.14/conf/zoo.cfg");
});
afterAll(async () => {
  await client?.close();
  await scene?.close();
});

function buildRawArgs(): Arguments {
  return scene.buildRawArgs((args) => {
    for (const key of ["clientPort", "dataDir", "dataLogDir"]) delete args.source[key];
    Object.assign(args, { consumers: args["lab consumers"], acceptForeignClients: true });
  });
}

/** Matches a summary line which reports a failed observation, and which may therefore replace other lines. */
const REPORTS_GAP_PATTERN =
  /could not|cannot|not tested|not ruled out|whoever else|are not forwarded|by snapshot, with a longer pause|the cutover would not begin/;

/** Splits a summary into lines, without the column padding and the estimated pause, which is measured in each preview. */
function splitNormalizedLines(summary: string): string[] {
  return summary.split("\n").map((line) => line.replace(/ +/g, " ").replace(/about [\d.]+ m?s/, "about N"));
}

type Outcome = "refused" | "says the same" | "admits it" | "says less" | "crashes";

/** Runs a preview with the injected failure, and compares its summary with the lines of the baseline. */
async function compareWithBaseline(baseline: readonly string[]): Promise<[Outcome, details?: string]> {
  try {
    const { refused, summary } = await runPreview(buildRawArgs());
    if (refused) return ["refused"];
    const lines = splitNormalizedLines(summary);
    if (lines.some((line) => !baseline.includes(line) && REPORTS_GAP_PATTERN.test(line)))
      return ["admits it"];
    const lost = baseline.filter((line) => !lines.includes(line));
    return lost.length === 0 ? ["says the same"] : ["says less", lost.join(" | ")];
  } catch (error) {
    return ["crashes", (error as Error).stack];
  }
}

test("no failed observation makes a preview pass with fewer findings", async () => {
  const baseline = await runPreview(buildRawArgs());
  expect(baseline.refused).toBe("");
  for (const output of ["is forwarded, and keeps its session", "skipACL=yes", "fancy", "Puppet"])
    expect(baseline.summary).toContain(output);
  expect(observations.size).toBeGreaterThan(30);
  const baselineLines = splitNormalizedLines(baseline.summary);

  const outcomes: Record<Outcome, string[]> = {
    refused: [],
    "says the same": [],
    "admits it": [],
    "says less": [],
    crashes: [],
  };
  for (const to of observations)
    for (const how of ["fails", "answers nothing"] as const) {
      injectedFailure = { to, how };
      const [outcome, details] = await compareWithBaseline(baselineLines);
      const short = to.replace(/\s+/g, " ").replace(/^(.{25}).{10,}(.{70})$/, "$1…$2");
      outcomes[outcome].push(`${short} ${how}${details ? `: ${details}` : ""}`);
    }
  const counts = Object.entries(outcomes).map(([outcome, all]) => `${all.length} ${outcome}`);
  console.log(
    `${observations.size} observations: ${counts.join(", ")}\n${outcomes["says the same"].join("\n")}`,
  );
  expect([...outcomes["says less"], ...outcomes.crashes]).toEqual([]);

  // An injected failure that left something behind would have made all later previews refuse, and prove nothing.
  injectedFailure = undefined;
  expect(await compareWithBaseline(baselineLines)).toEqual(["says the same"]);
}, 2_000_000);
