/** Which places are edited, and which originals are kept and restored, also if a run was killed around its edit. */
import { editConfigStep } from "../../../core/consumers/clickhouse/steps/edit-config";
import { consumerHandlers } from "../../../core/consumers/drivers";
import { tryEditStep } from "../../../core/consumers/clickhouse/steps/try-edit";
import type { Step } from "../../../core/engine/step";
import { folderOf } from "../../../core/journal/folder";
import { runtimeOf } from "../consumer-scene";
import { contextOf } from "../runtime";
import { BACK, ensemble, FORWARD, play, xml } from "./scene";

const PATH = "/etc/clickhouse-server/metrika.xml";
const EDIT = editConfigStep(FORWARD, { name: "ck1" });
const RESTORE = editConfigStep(BACK, { name: "ck1" });

const configOf = (server: string) => xml(ensemble("zookeeper-servers", server));
const [OLD, NEW] = [configOf("10.0.0.11"), configOf("10.0.0.21")];

function scene(files: Record<string, string>) {
  const runtime = runtimeOf(FORWARD, ["ck1"]);
  const host = runtime.host("ck1");
  const server = play(host, { loaded: "", resolves: { "zk-old1": ["10.0.0.11"] } }, files);
  return {
    host,
    server,
    kept: `${folderOf(runtime.migration)}/originals${PATH}`,
    read: (path: string) => host.files.get(path)?.toString(),
    run: (step: Step, verb: "apply" | "undo" = "apply") =>
      consumerHandlers[step.kind]?.[verb]?.(contextOf(step, runtime)),
  };
}

/**
 * Applies or undoes the edit, without a look before.
 * @param original the copy that was kept before the first edit, if there is one
 */
async function after(verb: "apply" | "undo", config: string, original?: string) {
  const { host, kept, read, run } = scene({ [PATH]: config });
  if (original !== undefined) host.files.set(kept, Buffer.from(original));
  await run(EDIT, verb);
  return { config: read(PATH), original: read(kept) };
}

test("the first edit keeps the file", async () => {
  expect(await after("apply", OLD)).toEqual({ config: NEW, original: OLD });
});

test("killed before the original was kept: nothing was edited, and nothing is when it is undone", async () => {
  expect(await after("undo", OLD)).toEqual({ config: OLD });
});

test("a run that starts over, and edits without a look, keeps the original that there is", async () => {
  expect(await after("apply", NEW, OLD)).toEqual({ config: NEW, original: OLD });
});

test("a file that already names the target is not kept, even if there is no original", async () => {
  expect(await after("apply", NEW)).toEqual({ config: NEW, original: undefined });
});

test("a node that was changed after the move is put right, and the original stays", async () => {
  expect(await after("apply", configOf("10.9.9.9"), OLD)).toEqual({ config: NEW, original: OLD });
});

test("a file that has always named other servers is never edited", async () => {
  await expect(after("apply", configOf("10.9.9.9"))).rejects.toThrow("expected every replica to work with");
});

test("killed after the original was kept, before or after the edit: the original is there", async () => {
  expect(await after("undo", OLD, OLD)).toMatchObject({ config: OLD });
  expect(await after("undo", NEW, OLD)).toMatchObject({ config: OLD });
});

describe("several ensembles", () => {
  const FILE = "/srv/ck/config.d/zookeeper.xml";
  const naming = (main: string, second: string, cold: string) =>
    xml(
      ensemble("zookeeper", main),
      `<auxiliary_zookeepers>${ensemble("second", second)}${ensemble("cold", cold)}</auxiliary_zookeepers>`,
    );
  const BEFORE = naming("10.0.0.11", "zk-old1", "10.9.9.9");

  test("those on the source are edited, and come back as they were written", async () => {
    const { read, run } = scene({ [FILE]: BEFORE });
    await run(EDIT);
    expect(read(FILE)).toBe(naming("10.0.0.21", "10.0.0.21", "10.9.9.9"));
    await run(RESTORE);
    expect(read(FILE)).toBe(BEFORE);
  });

  test("one that somebody has pointed to the target since is rolled back too", async () => {
    const { host, read, run } = scene({ [FILE]: BEFORE });
    await run(EDIT);
    host.files.set(FILE, Buffer.from(naming("10.0.0.21", "10.8.8.8", "10.0.0.21")));
    await run(RESTORE);
    expect(read(FILE)).toBe(naming("10.0.0.11", "10.8.8.8", "10.0.0.11"));
  });

  test("a server that is down by now is edited by the record of the preflight", async () => {
    const { server, read, run } = scene({ [FILE]: BEFORE });
    server.running = false;
    await expect(run(EDIT)).rejects.toThrow("Start ClickHouse, or set configPath and element.");
    server.running = true;
    await run(tryEditStep(FORWARD, { name: "ck1" }, "first"));
    server.running = false;
    await run(EDIT);
    expect(read(FILE)).toBe(naming("10.0.0.21", "10.0.0.21", "10.9.9.9"));
  });
});

test.each([
  ["18.16.1", undefined],
  ["25.8.2.1", true],
  [undefined, true],
])("version %s: whether the edit is the point of no return", (version, expected) => {
  expect(editConfigStep(FORWARD, { name: "ck1", version }).pointOfNoReturn).toBe(expected);
});
