/**
 * What a lab leaves in its state directory, and how the next lab starts. The directory is real and temporary. The
 * network, the cgroups and the files in the checkout are fakes that do nothing, so that a lab that runs on this machine
 * is not touched.
 */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createKeys } from "../lab/disk";
import { clearGround, readRecord, takeGround } from "../lab/ground";
import { hostsOf, stateDir } from "../lab/layout";
import { makeSecurity } from "../lab/security";

jest.mock("../lab/network", () => ({ namespaces: async () => [], removeNetwork: async () => undefined }));
jest.mock("../lab/cgroup", () => ({ removeCgroups: async () => undefined }));
jest.mock("../lab/inventory", () => ({ removeInventory: () => undefined }));
jest.mock("../lab/stack-config", () => ({ removeStackConfig: () => undefined }));

const RECORD = { scenario: "single", znodes: 0, bootedBy: process.pid, ready: false } as const;

let parent: string;
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "lab-cleanup-"));
  process.env.PULUMI_ZOOKEEPER_LAB_DIR = parent;
  delete process.env.PULUMI_ZOOKEEPER_LAB_IN_MEMORY;
});
afterEach(() => rmSync(parent, { recursive: true }));

async function prepareSecuredLab(): Promise<void> {
  await takeGround(RECORD, false);
  await createKeys(hostsOf(RECORD.scenario));
  await makeSecurity("digest", hostsOf(RECORD.scenario));
}

test("taking a secured lab down leaves no key and no directory", async () => {
  await prepareSecuredLab();
  await clearGround();
  expect(readdirSync(parent)).toEqual([]);
});

test.each([
  ["is gone", (file: string) => rmSync(file)],
  ["is truncated", (file: string) => writeFileSync(file, '{"scenario":')],
])("a new lab starts from an empty directory if the previous lab's record %s", async (_, damage) => {
  await prepareSecuredLab();
  damage(join(stateDir(), "lab.json"));

  expect(await takeGround(RECORD, false)).toBe(true);
  expect(readdirSync(stateDir())).toEqual(["lab.json"]);
  expect(readRecord()).toEqual(RECORD);
});

test("files that are not the lab's are kept", async () => {
  const foreign = join(stateDir(), "lost+found");
  mkdirSync(foreign, { recursive: true });
  expect(await takeGround(RECORD, false)).toBe(false);
  await clearGround();
  expect(existsSync(foreign)).toBe(true);
});
