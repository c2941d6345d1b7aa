/** What was discovered is read from hosts of which some are down, and of which one may lie. */
import { z } from "zod";
import { readDiscovered, writeDiscovered } from "../../../core/journal/discovered";
import { FakeHost } from "../runtime";

const schema = z.object({ dataDir: z.string().startsWith("/") });
const group = (name: string) => [1, 2, 3].map((at) => new FakeHost(`${name}${at}`));

test("most hosts of one side are enough, and nobody waits for the others", async () => {
  const [old, fresh] = [group("old"), group("new")];
  await writeDiscovered([...old, ...fresh], "m", { dataDir: "/data" });
  for (const host of [old[0]!, ...fresh]) host.readFile = () => new Promise(() => undefined);
  expect(await readDiscovered([old, fresh], "m", schema)).toEqual({ dataDir: "/data" });
});

test("one host does not count against the others, but does if they are down", async () => {
  const hosts = group("old");
  await writeDiscovered(hosts.slice(0, 1), "m", { dataDir: "/forged" });
  expect(await readDiscovered([hosts], "m", schema)).toBeUndefined();
  for (const host of hosts.slice(1)) host.down = "off";
  expect(await readDiscovered([hosts], "m", schema)).toEqual({ dataDir: "/forged" });
});

test("a file that does not fit the schema is none", async () => {
  const hosts = group("old");
  await writeDiscovered(hosts, "m", { dataDir: "--force" });
  expect(await readDiscovered([hosts], "m", schema)).toBeUndefined();
});
