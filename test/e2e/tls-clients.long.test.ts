/** A client on the source's TLS port is seen, and is not left without such a port. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "node:tls";
import { connectZooKeeper } from "../../core/zookeeper/client/zkwire/connect";
import { BRIDGE_ADDRESS } from "../lab/layout";
import { must } from "../lab/shell";
import { preview } from "./direct/discovered";
import { Scene } from "./direct/scene";

const TLS_PORT = 2281;
const folder = mkdtempSync(join(tmpdir(), "tls-"));
let scene: Scene;
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await scene?.close();
});

test("the preview names the client, and the port that the target lacks", async () => {
  const [key, cert] = [join(folder, "key"), join(folder, "cert")];
  await must([
    "openssl",
    "req",
    "-x509",
    "-newkey",
    "rsa:2048",
    "-nodes",
    "-subj",
    "/CN=lab",
    "-keyout",
    key,
    "-out",
    cert,
  ]);
  const pem = readFileSync(key, "utf8") + readFileSync(cert, "utf8");
  scene = await Scene.bare({ scenario: "zookeeper", sourceVersion: "3.6.4", metrics: false });
  for (const { name } of scene.lab.oldEnsemble) await scene.on(name, 'echo "$1" >/etc/zookeeper.pem', pem);
  const settings = [
    `secureClientPort=${TLS_PORT}`,
    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
    "ssl.hostnameVerification=false",
    ...["keyStore", "trustStore"].map((store) => `ssl.${store}.location=/etc/zookeeper.pem`),
  ];
  await scene.restartOld({ settings });
  const { name, address } = scene.lab.oldEnsemble[0]!;
  const dial = async (port: number) => {
    const socket = connect({
      host: address,
      port,
      key: pem,
      cert: pem,
      ca: pem,
      checkServerIdentity: () => undefined,
    });
    await once(socket, "secureConnect");
    return socket;
  };
  const client = await connectZooKeeper({ host: { name, address, dial }, port: TLS_PORT });
  await client.create("/over-tls", null);

  const { refused } = await preview(scene.arguments()).finally(() => client.close());

  expect(refused).toContain(`${BRIDGE_ADDRESS}: found 1 connection to the source`);
  expect(refused).toContain("secureClientPort");
});
