/**
 * The last release's examples and README program still run, and their arguments pass today's schemas. Pulumi's mocks replace
 * its engine, so no host is checked. `npm run types` compiles the same programs.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import * as pulumi from "@pulumi/pulumi";
import type { z } from "zod";
import { expandHostLists } from "../../../core/arguments/host-lists";
import { readArguments } from "../../../core/arguments/read";
import { formatProblem } from "../../../core/engine/errors";
import { migrationSchema, repointSchema } from "../../../core/migration/inputs/schema";
import { extractArguments, type Properties } from "../../../providers/lifecycle/lifecycle";
import { monitoringSchema } from "../../../core/operations/monitoring/monitoring-args";
import { getCheckoutDir } from "../../lab/layout";
import { SHA512 } from "../zookeeper/samples";

jest.mock("pulumi-zookeeper", () => jest.requireActual<object>("../../../components"), { virtual: true });

const DIRECTORY = join(getCheckoutDir(), "test/fixtures/last-release");
const PROGRAMS = readdirSync(DIRECTORY).filter((name) => name.endsWith(".ts"));

/** A migration's arguments include those of its `ZooKeeperEnsemble`. */
const SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  ZkDataMigration: migrationSchema,
  ConsumerRepoint: repointSchema,
  ZooKeeperMonitoring: monitoringSchema,
};
const HOST_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKboJXavAOJw9r/zIvuOrb7HsnZ5dhucOn5N9FwyLgPf";
const CONFIGURATION = { sha512: SHA512, createMachine: "create", deleteMachine: "delete", privateKey: "key" };

test("the programs include the README's and the examples", () => {
  expect(PROGRAMS).toEqual(expect.arrayContaining(["readme.ts", "typescript.ts"]));
});

test.each(PROGRAMS)("%s passes valid arguments", async (program) => {
  const resources = await runProgram(program);
  expect(resources.map(({ type }) => type)).toContain("ZkDataMigration");
  const problems = resources.flatMap(({ type, inputs }) => {
    const schema = SCHEMAS[type];
    if (!schema) return [];
    const read = readArguments(schema, expandHostLists(schema, extractArguments(inputs)));
    return "problems" in read ? read.problems : [];
  });
  expect(problems.map(formatProblem)).toEqual([]);
});

/** @returns the resources that the program has registered */
async function runProgram(program: string): Promise<{ type: string; inputs: Properties }[]> {
  const resources: { type: string; inputs: Properties }[] = [];
  const newResource = ({ name, type, inputs }: pulumi.runtime.MockResourceArgs) => {
    // The README leaves the checksum to its reader, and a provider gets secrets as plain values.
    const text = JSON.stringify(inputs).replaceAll('"…"', `"${SHA512}"`);
    const completed = JSON.parse(text, (_, value): unknown =>
      pulumi.runtime.unwrapRpcSecret(value),
    ) as Properties;
    resources.push({ type: type.replace(/.*:/, ""), inputs: completed });
    // The commands of new-machines.ts print a machine's address and host key.
    return { id: name, state: { ...completed, stdout: `${name}.example.com ${HOST_KEY}` } };
  };
  await pulumi.runtime.setMocks({ newResource, call: () => ({}) }, "project", program);
  for (const [key, value] of Object.entries(CONFIGURATION)) pulumi.runtime.setConfig(`project:${key}`, value);
  jest.requireActual(join(DIRECTORY, program));
  // This first waits for the pending registrations.
  await pulumi.runtime.disconnect();
  return resources;
}
