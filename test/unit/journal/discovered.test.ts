/** Reading the stored results of discovery while some hosts are down or hold a forged file. */
import { z } from "zod";
import { readDiscovered, writeDiscovered } from "../../../core/journal/discovered";
import { FakeHost } from "../fake-host";

const schema = z.object({ dataDir: z.string().startsWith("/") });
const createHosts = (name: string) => [1, 2, 3].map((id) => new FakeHost(`${name}${id}`));

test("resolves once a majority of one ensemble agrees, without waiting for the other hosts", async () => {
  const [old, fresh] = [createHosts("old"), createHosts("new")];
  await writeDiscovered([...old, ...fresh], "m", { dataDir: "/data" });
  for (const host of [old[0]!, ...fresh]) host.readFile = () => new Promise(() => undefined);
  expect(await readDiscovered([old, fresh], "m", schema)).toEqual({ dataDir: "/data" });
});

test("a single host is outvoted, unless the other hosts are down", async () => {
  const hosts = createHosts("old");
  await writeDiscovered(hosts.slice(0, 1), "m", { dataDir: "/forged" });
  expect(await readDiscovered([hosts], "m", schema)).toBeUndefined();
  for (const host of hosts.slice(1)) host.down = "off";
  expect(await readDiscovered([hosts], "m", schema)).toEqual({ dataDir: "/forged" });
});

test("ignores a file that does not match the schema", async () => {
  const hosts = createHosts("old");
  await writeDiscovered(hosts, "m", { dataDir: "--force" });
  expect(await readDiscovered([hosts], "m", schema)).toBeUndefined();
});
