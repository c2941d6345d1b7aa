/** Migrates away from containers of a real Docker engine, and rolls back while the engine keeps restarting one of them. */
import { pollUntil } from "../../lab/wait";
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "docker" },
  {
    stackFile: /run by docker \(zookeeper\)/,
    preview: [/stop docker stop zookeeper/],
    forwards: false,
    beforeRollback: ({ lab }) =>
      pollUntil("the engine restarts the disabled container in a loop", async () => {
        const { stdout } = await lab
          .host("zk-old2")
          .exec(["docker", "inspect", "-f", "{{.RestartCount}}", "zookeeper"]);
        return Number(stdout) > 1 ? undefined : `${stdout.trim()} restarts`;
      }),
  },
);
