/** Only the meta server that waits for `recover` gets it. If it is gone, the shell would need minutes to give up. */
import { pegasus } from "../../../core/consumers/pegasus/consumer";
import { formatSockets } from "../sockets";
import { contextOf, World } from "../world";

const STEP = {
  id: "recover pegasus",
  host: "pg-meta2",
  kind: "pg.recover",
  args: {
    shell: { run: "run.sh shell", on: "pg-meta1", metas: [] },
    port: 34601,
    flags: "",
    record: { primary: "pg-meta2", level: "steady", root: "/p", nodes: [], apps: [] },
  },
  says: "recover",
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
  const recover = () => pegasus.handlers["pg.recover"]!.apply(contextOf(STEP, world));
  await expect(recover()).rejects.toThrow("pg-meta2: the meta server that waited for recover has ended");
  world.host("pg-meta2").down = "no route";
  await expect(recover()).rejects.toThrow("no route");
});
