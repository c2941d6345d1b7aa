/**
 * A release on a mirror that demands a login and a signature, with the real Pulumi CLI: from `init` to a migration, and in a user's
 * own program. Each test continues from the state that the previous test left.
 */
import { once } from "node:events";
import {
  createReadStream,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { buildLabArguments } from "../../lab/arguments";
import { BRIDGE_ADDRESS, getCheckoutDir } from "../../lab/layout";
import type { PulumiResult } from "../../lab/pulumi";
import { buildInitOptions } from "../../lab/stack-config";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { initProgramStack } from "../harness/program";
import {
  findSecretsInDirectory,
  findSecretsOnHosts,
  setPulumiConfigSecret,
  watchCommandLinesForSecrets,
} from "../harness/secrets";
import { useStage } from "../harness/stage";

const PASSWORD = "mirror-pass-7391";
const SIGNATURE = "mirror-signature-52aa";
const SECRETS = [PASSWORD, SIGNATURE];

const stage = useStage({ scenario: "zookeeper", systemd: true, znodes: 50 });
const directory = mkdtempSync(join(tmpdir(), "secret-url-"));
const mirror = createServer(({ headers, url = "" }, response) => {
  const isAllowed =
    headers.authorization === `Basic ${btoa(`deploy:${PASSWORD}`)}` &&
    url.endsWith(`.tar.gz?sig=${SIGNATURE}`);
  if (isAllowed) createReadStream(stage.lab.inventory.distribution.path).pipe(response);
  else response.writeHead(403).end();
});
let url: string;

beforeAll(async () => {
  await once(mirror.listen(0, BRIDGE_ADDRESS), "listening");
  const { port } = mirror.address() as AddressInfo;
  url = `http://deploy:${PASSWORD}@${BRIDGE_ADDRESS}:${port}/${basename(stage.lab.inventory.distribution.path)}?sig=${SIGNATURE}`;
});
afterAll(() => {
  mirror.close();
  rmSync(directory, { recursive: true });
});

function expectNoLeaks(...printed: string[]): void {
  expect({
    printed: SECRETS.filter((secret) => printed.join().includes(secret)),
    stateAndReports: findSecretsInDirectory(stage.pulumi.folder, SECRETS),
    hosts: findSecretsOnHosts(stage, SECRETS),
  }).toEqual({ printed: [], stateAndReports: [], hosts: [] });
}

test("a URL with a login that is not encrypted in the stack's file is refused before Pulumi stores it", async () => {
  const { sha512 } = stage.lab.inventory.distribution;
  stage.configure((config) => Object.assign(config["target"] as object, { distribution: { url, sha512 } }));
  const refusal = expectRefusal(await stage.pulumi.run(["up", "--yes"]));
  expect(refusal).toMatch(
    /pulumi config set --secret --path\s+target\.distribution\.url.*\[setting-not-encrypted\]/s,
  );
  expectNoLeaks(refusal);
});

test("an encrypted command is refused, also in a stack's file that is kept elsewhere", async () => {
  stage.configure();
  setPulumiConfigSecret(stage, "source.stop", `stop --password ${PASSWORD}`);
  const elsewhere = join(directory, "elsewhere.yaml");
  writeFileSync(elsewhere, readFileSync(stage.pulumi.configPath));
  const inPlace = await stage.pulumi.preview();
  stage.configure();
  for (const result of [inPlace, await stage.pulumi.preview(["--config-file", elsewhere])]) {
    expect(expectRefusal(result)).toMatch(/source\.stop: .*\[setting-is-secret\]/s);
    expectNoLeaks(result.output);
  }
});

test("in a user's own program, the URL is encrypted although it is passed as a plain value", async () => {
  const program = join(directory, "program");
  mkdirSync(join(program, "node_modules"), { recursive: true });
  symlinkSync(getCheckoutDir(), join(program, "node_modules/pulumi-zookeeper"));
  symlinkSync(join(getCheckoutDir(), "node_modules/@pulumi"), join(program, "node_modules/@pulumi"));
  const { hosts } = buildLabArguments(stage.lab.inventory).target;
  const args = { hosts, metrics: false, distribution: { sha512: stage.lab.inventory.distribution.sha512 } };
  writeFileSync(
    join(program, "Pulumi.yaml"),
    "name: own\nruntime: { name: nodejs, options: { typescript: false } }\n",
  );
  writeFileSync(join(program, "package.json"), '{ "main": "index.js" }');
  writeFileSync(
    join(program, "index.js"),
    `const args = ${JSON.stringify(args)};
    args.distribution.url = new (require("@pulumi/pulumi").Config)().require("mirror");
    new (require("pulumi-zookeeper").ZooKeeperEnsemble)("zk", args);`,
  );
  const runCli = await initProgramStack(program);
  const pulumi = async (...words: string[]): Promise<PulumiResult> => {
    const { code, stdout, stderr } = await runCli(...words);
    return { code, output: stdout + stderr };
  };

  expectSuccess(await pulumi("config", "set", "--plaintext", "mirror", url));
  const refusal = expectRefusal(await pulumi("preview"));
  expect(refusal).toMatch(/mirror: .*\[setting-not-encrypted\]/s);

  expectSuccess(await pulumi("config", "set", "--secret", "mirror", url));
  const preview = await pulumi("preview", "--diff", "--save-plan", join(program, "plan.json"));
  expectSuccess(preview);
  expect(preview.output).toMatch(/url +: \[secret\]/);
  expect(findSecretsInDirectory(program, SECRETS)).toEqual([]);
  expectNoLeaks(refusal, preview.output);
});

test("init stores the URL as a secret, and the hosts fetch it without leaving it anywhere", async () => {
  stage.pulumi.configure({ reports: undefined });
  const init = await stage.runCli(
    "init",
    ...buildInitOptions(stage.lab.inventory),
    "--accept-host-keys",
    "--distribution",
    url,
  );
  expect(init).toMatchObject({ code: 0, stdout: expect.stringContaining("Next: pulumi preview") });
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));

  const watch = watchCommandLinesForSecrets(SECRETS);
  const plan = join(stage.pulumi.folder, "plan.json");
  const preview = await stage.pulumi.preview(["--diff", "--save-plan", plan]);
  expectSuccess(preview);
  const up = await stage.pulumi.up(["--diff", "--plan", plan], { env: { PULUMI_EXPERIMENTAL: "true" } });
  watch.end();

  expectSuccess(up);
  expect(await stage.pulumi.outputs()).toMatchObject({ activeSide: "target" });
  expect([...watch.found]).toEqual([]);
  const stackFile = readFileSync(stage.pulumi.configPath, "utf8");
  expectNoLeaks(init.stdout, init.stderr, stackFile, preview.output, up.output, await stage.pulumi.export());
});
