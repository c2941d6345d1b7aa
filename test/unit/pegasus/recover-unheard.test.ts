/** Only the meta server that waits for `recover` gets it. If it is gone, the shell would need minutes to give up. */
import { formatSockets } from "../sockets";
import { World } from "../world";
import { handlers, RECORD, stepIn } from "./scene";

const STEP = {
  host: "pg-meta2",
  params: { metas: [{ name: "pg-meta2", port: 34601, names: [] }], record: RECORD },
};

/** Any use of a shell fails the test. */
function silent(): World {
  const world = new World(["pg-meta1", "pg-meta2"]);
  for (const [, host] of world.hosts) {
    host.answer = (text) => {
      const sockets = formatSockets(text, {});
      if (sockets !== undefined) return sockets;
      throw new Error(`asked: ${text}`);
    };
  }
  return world;
}

test("its host is out of reach, or it has ended: said at once, and no shell is started", async () => {
  const world = silent();
  const recover = () => handlers["pg.recover"]!.apply(stepIn(world, "pg.recover", STEP));
  await expect(recover()).rejects.toThrow("pg-meta2: the meta server that waited for recover has ended");
  world.host("pg-meta2").down = "no route";
  await expect(recover()).rejects.toThrow("no route");
});
