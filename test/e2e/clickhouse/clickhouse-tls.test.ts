/**
 * A cluster in the middle of an upgrade, with one replica on 24.8 and one on 25.8, connects to ZooKeeper with mutual
 * TLS. Its clients are never paused.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import {
  CLICKHOUSE_SERVICE,
  METRIKA_XML,
  queryClickHouse,
  queryConnectedZooKeeper,
  waitForWritableTables,
} from "../../lab/clickhouse";
import { ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import { CLIENT_USER, ZK_SECURE_PORT } from "../../lab/security";
import { runOrThrow } from "../../lab/shell";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { getLabSecurity } from "../clients/secured";
import { expectSuccess, expectRefusal } from "../harness/expect";
import { useStage } from "../harness/stage";

const CONFIG_DIRECTORY = "/etc/clickhouse-server";
const OPEN_SSL = `<clickhouse><openSSL><client>
    <certificateFile>${CONFIG_DIRECTORY}/${CLIENT_USER}.pem</certificateFile>
    <privateKeyFile>${CONFIG_DIRECTORY}/${CLIENT_USER}.pem</privateKeyFile>
    <caConfig>${CONFIG_DIRECTORY}/ca.pem</caConfig>
    <verificationMode>strict</verificationMode>
    <invalidCertificateHandler><name>RejectCertificateHandler</name></invalidCertificateHandler>
</client></openSSL></clickhouse>
`;

const stage = useStage({ security: "tls", clickhouseVersion: ["24.8", "25.8"] });

const runOnHost = ({ name }: HostSpec, argv: string[], input?: string) =>
  runOrThrow(stage.lab.host(name).buildNsenterCommand(argv), input);
const writeConfigFile = (host: HostSpec, file: string, text: string) =>
  runOnHost(host, ["tee", `${CONFIG_DIRECTORY}/${file}`], text);
const readMetrikaXml = ({ name }: HostSpec) => String(stage.lab.host(name).readFile(METRIKA_XML));

async function switchClickHouseToTlsPort(host: HostSpec): Promise<void> {
  for (const file of [`${CLIENT_USER}.pem`, "ca.pem"])
    await writeConfigFile(host, file, readFileSync(join(getLabSecurity(stage.lab).folder, file), "utf8"));
  await writeConfigFile(host, "config.d/tls.xml", OPEN_SSL);
  const [own = "", cold = ""] = readMetrikaXml(host).split(/(?=<cold-zookeeper-servers>)/);
  const secure = `${ZK_SECURE_PORT}</port><secure>1</secure>`;
  await writeConfigFile(host, "metrika.xml", own.replaceAll(`${ZK_CLIENT_PORT}</port>`, secure) + cold);
  await runOnHost(host, [CLICKHOUSE_SERVICE, "restart"]);
}

function configureStackWithSecureConsumer(): void {
  stage.configure((config) => {
    Object.assign((config["consumers"] as { clickhouse: object }).clickhouse, { secure: true });
  });
}

beforeAll(async () => {
  await Promise.all(stage.clickhouse.map(switchClickHouseToTlsPort));
  await waitForWritableTables(stage.clickhouse);
  for (const host of stage.clickhouse)
    expect(await queryConnectedZooKeeper(host)).toMatch(`:${ZK_SECURE_PORT}`);
});

test("without secure, the preview says that ClickHouse needs it", async () => {
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[consumer-on-other-port]");
});

test("init writes secure: true for a consumer that uses TLS", async () => {
  stage.pulumi.configure({ reports: undefined });
  const answers = ["restart", "stop"].map(
    (verb) => `consumers.clickhouse.${verb}=${CLICKHOUSE_SERVICE} ${verb}`,
  );
  const options = [...buildInitOptions(stage.lab.inventory), "--accept-host-keys", "--set", ...answers];
  expect(await stage.runCli("init", ...options)).toMatchObject({ code: 0 });
  expect(readFileSync(STACK_CONFIG, "utf8")).toContain("secure: true");
});

test("an auxiliary ensemble on the source's plain port would stay behind, and is refused", async () => {
  const [host] = stage.clickhouse as [HostSpec];
  const node = `<node><host>${stage.old[0]!.address}</host><port>${ZK_CLIENT_PORT}</port></node>`;
  const second = `<clickhouse><auxiliary_zookeepers><second>${node}</second></auxiliary_zookeepers></clickhouse>`;
  configureStackWithSecureConsumer();
  await writeConfigFile(host, "config.d/second.xml", second);
  await queryClickHouse(host, "SYSTEM RELOAD CONFIG");
  const preview = await stage.pulumi.preview();
  await runOnHost(host, ["rm", `${CONFIG_DIRECTORY}/config.d/second.xml`]);
  await queryClickHouse(host, "SYSTEM RELOAD CONFIG");
  expect(expectRefusal(preview)).toContain("[clickhouse-source-by-other-address]");
});

test("up and destroy fail no statement, restart no server and lose no row", async () => {
  configureStackWithSecureConsumer();
  const before = stage.clickhouse.map(readMetrikaXml);
  await stage.startUnpausedLoad();

  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectClientsUndisturbed("new", { secure: true });

  expect(expectSuccess(await stage.pulumi.destroy())).toMatch(/DONE +the source is active/);
  await stage.expectClientsUndisturbed("old", { secure: true });
  expect(stage.clickhouse.map(readMetrikaXml)).toEqual(before);
});
