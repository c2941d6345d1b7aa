/** ClickHouse connects to ZooKeeper with mutual TLS. Its clients are never paused. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { CLICKHOUSE_SERVICE, METRIKA_XML, query, serverInUse, untilWritable } from "../lab/clickhouse";
import { ZK_CLIENT_PORT, type HostSpec } from "../lab/layout";
import { CLIENT, ZK_SECURE_PORT } from "../lab/security";
import { must } from "../lab/shell";
import { initOptionsOf, STACK_CONFIG } from "../lab/stack-config";
import { securityOf } from "./clients/secured";
import { ended, refused } from "./harness/expect";
import { useStage } from "./harness/stage";

const FOLDER = "/etc/clickhouse-server";
const OPEN_SSL = `<clickhouse><openSSL><client>
    <certificateFile>${FOLDER}/${CLIENT}.pem</certificateFile>
    <privateKeyFile>${FOLDER}/${CLIENT}.pem</privateKeyFile>
    <caConfig>${FOLDER}/ca.pem</caConfig>
    <verificationMode>strict</verificationMode>
    <invalidCertificateHandler><name>RejectCertificateHandler</name></invalidCertificateHandler>
</client></openSSL></clickhouse>
`;

const stage = useStage({ security: "tls" });

const run = ({ name }: HostSpec, argv: string[], input?: string) =>
  must(stage.lab.host(name).enter(argv), input);
const put = (host: HostSpec, file: string, text: string) => run(host, ["tee", `${FOLDER}/${file}`], text);
const metrikaOf = ({ name }: HostSpec) => String(stage.lab.host(name).peek(METRIKA_XML));

async function dialTlsPort(host: HostSpec): Promise<void> {
  for (const file of [`${CLIENT}.pem`, "ca.pem"])
    await put(host, file, readFileSync(join(securityOf(stage.lab).folder, file), "utf8"));
  await put(host, "config.d/tls.xml", OPEN_SSL);
  const [own = "", cold = ""] = metrikaOf(host).split(/(?=<cold-zookeeper-servers>)/);
  const secure = `${ZK_SECURE_PORT}</port><secure>1</secure>`;
  await put(host, "metrika.xml", own.replaceAll(`${ZK_CLIENT_PORT}</port>`, secure) + cold);
  await run(host, [CLICKHOUSE_SERVICE, "restart"]);
}

function configureSecure(): void {
  stage.configure((config) => {
    Object.assign((config["consumers"] as { clickhouse: object }).clickhouse, { secure: true });
  });
}

beforeAll(async () => {
  await Promise.all(stage.clickhouse.map(dialTlsPort));
  await untilWritable(stage.clickhouse);
  for (const host of stage.clickhouse) expect(await serverInUse(host)).toMatch(`:${ZK_SECURE_PORT}`);
});

test("without secure, the preview says that ClickHouse needs it", async () => {
  expect(refused(await stage.pulumi.preview())).toContain("[consumer-on-other-port]");
});

test("init writes secure: true for a consumer that uses TLS", async () => {
  stage.pulumi.configure({ reports: undefined });
  const answers = ["restart", "stop"].map(
    (verb) => `consumers.clickhouse.${verb}=${CLICKHOUSE_SERVICE} ${verb}`,
  );
  const options = [...initOptionsOf(stage.lab.inventory), "--accept-host-keys", "--set", ...answers];
  expect(await stage.cli("init", ...options)).toMatchObject({ code: 0 });
  expect(readFileSync(STACK_CONFIG, "utf8")).toContain("secure: true");
});

test("an auxiliary ensemble on the source's plain port would stay behind, and is refused", async () => {
  const [host] = stage.clickhouse as [HostSpec];
  const node = `<node><host>${stage.old[0]!.address}</host><port>${ZK_CLIENT_PORT}</port></node>`;
  const second = `<clickhouse><auxiliary_zookeepers><second>${node}</second></auxiliary_zookeepers></clickhouse>`;
  configureSecure();
  await put(host, "config.d/second.xml", second);
  await query(host, "SYSTEM RELOAD CONFIG");
  const preview = await stage.pulumi.preview();
  await run(host, ["rm", `${FOLDER}/config.d/second.xml`]);
  await query(host, "SYSTEM RELOAD CONFIG");
  expect(refused(preview)).toContain("[clickhouse-source-by-other-address]");
});

test("up and destroy fail no statement, restart no server and lose no row", async () => {
  configureSecure();
  const before = stage.clickhouse.map(metrikaOf);
  await stage.startUnpausedLoad();

  expect(ended(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectUnnoticed("new", { secure: true });

  expect(ended(await stage.pulumi.destroy())).toMatch(/DONE +the source is active/);
  await stage.expectUnnoticed("old", { secure: true });
  expect(stage.clickhouse.map(metrikaOf)).toEqual(before);
});
