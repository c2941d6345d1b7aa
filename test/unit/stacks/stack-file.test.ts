/** The mistakes that only the stack's file shows: settings that Pulumi would ignore, and commands that it would decrypt. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../core/engine/errors";
import { checkStackFile } from "../../../stacks/stack-file";

const directory = mkdtempSync(join(tmpdir(), "misplaced-"));
afterAll(() => rmSync(directory, { recursive: true }));

const listProblems = (text: string) => {
  writeFileSync(join(directory, "Pulumi.production.yaml"), text);
  return checkStackFile(directory, "production", "pulumi-zookeeper").map(formatProblem);
};

test("an unindented setting at the end of the file is reported", () => {
  const config = "config:\n  pulumi-zookeeper:active: source\n";
  expect(listProblems(`${config}pulumi-zookeeper:verify:\n  clickhouse:\n    - run: check\n`)).toEqual([
    "Pulumi.production.yaml: pulumi-zookeeper:verify: this setting is beside `config:`, where Pulumi ignores it. " +
      "Move it below `config:`, and indent it by two spaces. [setting-misplaced]",
  ]);
  expect(listProblems(`${config}encryptionsalt: v1:abc\n`)).toEqual([]);
});

test("a missing or empty stack file has no problems", () => {
  expect(listProblems("")).toEqual([]);
  expect(checkStackFile(directory, "another", "pulumi-zookeeper")).toEqual([]);
});

test("an encrypted command, URL or object is refused, and an encrypted password is not", () => {
  const secure = { secure: "v1:abc" };
  const config = {
    "pulumi-zookeeper:source": { stop: secure, hosts: { zk1: { connection: { password: secure } } } },
    "pulumi-zookeeper:target": {
      distribution: { url: secure },
      secretSettings: { "ssl.keyStore.password": secure },
      files: { jaas: { text: secure } },
    },
    "pulumi-zookeeper:consumers": {
      app: secure,
      events: { kind: "clickhouse", secure: true, query: { password: secure } },
    },
    "pulumi-zookeeper:sshPassword": secure,
    "pulumi-zookeeper:verify": { events: ["plain", { run: secure, on: "ck1" }] },
  };
  expect(
    listProblems(JSON.stringify({ config })).map(
      (text) => /yaml: (\S+): .*\[setting-is-secret\]$/.exec(text)?.[1],
    ),
  ).toEqual(["source.stop", "target.distribution.url", "consumers.app", "verify.events.1.run"]);
});
