/** Tries every wrong value in `direct/claims.ts`. The preview must refuse each value and name the argument. */
import type { Arguments } from "../../lab/arguments";
import { runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { registerWrongArgumentTests } from "../direct/wrong-claims";

const MEMBERS = ["pg-rep1", "pg-rep2"];

/** A fake consumer that keeps a connection open to the first server in its file, and reconnects when it closes. */
const MEMBER = `#!/bin/bash
case $1 in
  hold) server=$(sed -n 's/^connect=\\([^:]*\\).*/\\1/p' /etc/member.properties)
    while :; do exec 3<>"/dev/tcp/$server/2181" && read -r -u 3; done ;;
  restart) setsid "$0" hold >/dev/null 2>&1 </dev/null & ;;
esac`;

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({
    scenario: "full",
    znodes: 50,
    metrics: false,
    sourceSettings: ["skipACL=yes"],
  });
  const put = `printf '%s\\n' "$1" >/usr/local/bin/member; chmod +x /usr/local/bin/member
    printf 'connect=%s\\nretries=3\\n' "$2" >/etc/member.properties; member restart`;
  await Promise.all(MEMBERS.map((name) => scene.runOnHost(name, put, MEMBER, scene.lab.inventory.old)));
  await Promise.all(
    scene.lab.oldEnsemble.map(({ name }) => scene.runOnHost(name, "echo dataDir=/srv >/etc/other-zoo.cfg")),
  );
});
afterAll(() => scene?.close());

function buildValidArgs(): Arguments {
  return scene.buildRawArgs((args) => {
    const { connection } = args.source.hosts["zk-old1"]!;
    const toHostEntry = (name: string) => {
      const { address: host, hostKey } = scene.lab.inventory.hosts[name]!;
      return [name, { connection: { ...connection, host, hostKey } }] as const;
    };
    const generic = {
      kind: "generic",
      hosts: Object.fromEntries(MEMBERS.map(toHostEntry)),
      files: [{ path: "/etc/member.properties", key: "connect" }],
      ...Object.fromEntries(["restart", "stop", "health"].map((verb) => [verb, `member ${verb}`])),
    };
    args.consumers = { ...(args["lab consumers"] as object), generic };
  });
}

test("the right arguments are accepted", async () => {
  expect((await runPreview(buildValidArgs())).refused).toBe("");
});

registerWrongArgumentTests(buildValidArgs);
