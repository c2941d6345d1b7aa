/** We keep the original of ClickHouse's configuration. It is restored if a run was killed before or after its edit. */
import { clickhouseHandlers } from "../../../core/clickhouse/steps/kinds";
import { folderOf } from "../../../core/journal/folder";
import { contextOf, World } from "../world";

const PATH = "/etc/clickhouse-server/metrika.xml";
const EDIT = {
  id: "edit ck1",
  host: "ck1",
  kind: "ck.edit",
  args: {
    path: PATH,
    element: "zookeeper-servers",
    nodes: [{ host: "zk-new1", port: 2181 }],
    left: [{ host: "zk-old1", port: 2181 }],
    restore: false,
  },
  says: `edit ${PATH}`,
};

function configOf(server: string): string {
  return `<yandex>\n<zookeeper-servers>\n<node index="1"><host>${server}</host><port>2181</port></node>\n</zookeeper-servers>\n</yandex>\n`;
}

/**
 * Applies or undoes the edit, without a look before.
 * @param original the copy that was kept before the first edit, if there is one
 */
async function after(verb: "apply" | "undo", config: string, original?: string) {
  const world = new World(["ck1"]);
  const host = world.host("ck1");
  const kept = `${folderOf(world.migration)}/originals${PATH}`;
  host.files.set(PATH, Buffer.from(config));
  if (original !== undefined) host.files.set(kept, Buffer.from(original));
  host.run = async () => ({ code: 0, stdout: "644 0:0\n", stderr: "" });
  host.answer = (_text, args) => {
    if (args.includes(kept)) host.files.set(kept, host.files.get(PATH)!);
    return "";
  };
  await clickhouseHandlers["ck.edit"]?.[verb]?.(contextOf(EDIT, world));
  return { config: host.files.get(PATH)?.toString(), original: host.files.get(kept)?.toString() };
}

const [OLD, NEW] = [configOf("zk-old1"), configOf("zk-new1")];

test("the first edit keeps the file", async () => {
  expect(await after("apply", OLD)).toEqual({ config: NEW, original: OLD });
});

test("killed before the original was kept: nothing was edited, and nothing is when it is taken back", async () => {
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

test("killed after the original was kept, before or after the edit: the original is there", async () => {
  expect(await after("undo", OLD, OLD)).toMatchObject({ config: OLD });
  expect(await after("undo", NEW, OLD)).toMatchObject({ config: OLD });
});
