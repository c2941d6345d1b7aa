/**
 * The end-to-end test of `npm test`. Migrates real servers with the default options and rolls back, by calling the
 * resources' lifecycle methods as Pulumi does. The clients know only the source's addresses, and keep a ledger.
 *
 * This file must run without the Pulumi CLI and without a compiler. It therefore reads the result with this package's
 * own client, whereas the other end-to-end tests use the C client.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StackState } from "../harness/stack-state";
import { buildLabArguments } from "../../lab/arguments";
import { findForwardingLeftovers } from "../harness/forwarding-leftovers";
import { bootLab, type Lab } from "../../lab/lab";
import { filterByRole, type Role } from "../../lab/layout";
import { connectToServer, Ledger } from "../cutover/ledger";
import { HostRequestCounter } from "../harness/host-requests";

const LEDGER_PATH = "/ledger";
const WRITE_TIMEOUT_MS = 30_000;

/** Ceilings for the installation, the migration and the rollback together. See docs/internals/hosts.md#reading-the-hosts. */
const CEILINGS = { sessions: 650, requests: 1_400, scripts: 1_950 };

const requestCounter = new HostRequestCounter();
const directory = mkdtempSync(join(tmpdir(), "round-trip-"));
const stack = new StackState(join(directory, "state.json"));
let lab: Lab;
let ledger: Ledger;

beforeAll(async () => {
  lab = await bootLab({ scenario: "zookeeper", znodes: 300, replace: true });
  const addresses = lab.oldEnsemble.map(({ address }) => address);
  const client = await connectToServer(addresses[0]!);
  await client.create(LEDGER_PATH, null).finally(() => client.close());
  ledger = new Ledger(LEDGER_PATH, addresses);
  await ledger.waitForWrite(WRITE_TIMEOUT_MS);
});
afterAll(async () => {
  requestCounter.stop();
  await ledger?.stop();
  await lab?.down();
  rmSync(directory, { recursive: true, force: true });
});

test("up installs the target and migrates, and clients keep their sessions and writes", async () => {
  const args = buildLabArguments(lab.inventory, { rehearses: true });
  // The target has to inherit this.
  delete (args.target["zooCfg"] as Record<string, string>)["closeSessionTxn.enabled"];
  await stack.up({ ...args, reports: directory });
  await expectLedgerServedBy("new-zookeeper");
});

test("the target survives the end of a session whose ephemerals' paths exceed 2 MB (ZOOKEEPER-4306)", async () => {
  const addresses = filterByRole(lab.specs, "new-zookeeper").map(({ address }) => address);
  const client = await connectToServer(addresses[0]!);
  const paths = Array.from({ length: 250 }, (_, index) => `/${index}-${"x".repeat(9_000)}`);
  await Promise.all(paths.map((path) => client.create(path, null, { mode: "ephemeral" })));

  await client.close();

  await expectLedgerServedBy("new-zookeeper");
  const reader = await connectToServer(addresses[1]!);
  await reader.sync();
  expect(await reader.exists(paths[0]!).finally(() => reader.close())).toBeUndefined();
});

test("destroy rolls back with everything that was written since, and removes the forwarding", async () => {
  await stack.destroy();
  await expectLedgerServedBy("old-zookeeper");
  expect(await findForwardingLeftovers(lab)).toEqual([]);
});

test("the round trip stays below its ceiling of requests to the hosts", () => {
  const { table, ...counts } = requestCounter.summarize();
  const exceeded = (["sessions", "requests", "scripts"] as const).filter(
    (key) => counts[key] > CEILINGS[key],
  );
  if (exceeded.length > 0)
    throw new Error(
      `expected at most ${exceeded.map((key) => `${CEILINGS[key]} ${key}`).join(", ")}, found ${table}`,
    );
  expect(table).toContain("agent.py commit");
});

/** Expects that only the servers with this role run, and that each has every acknowledged write. */
async function expectLedgerServedBy(role: Role): Promise<void> {
  await ledger.waitForWrite(WRITE_TIMEOUT_MS);
  for (const spec of lab.specs) {
    const { code } = await lab.host(spec.name).exec(["pgrep", "java"]);
    expect([spec.name, code]).toEqual([spec.name, spec.role === role ? 0 : 1]);
  }
  for (const { address } of filterByRole(lab.specs, role))
    expect(await ledger.listLost(() => readLedgerEntries(address))).toEqual([]);
  expect(ledger.listOutOfOrder()).toEqual([]);
  expect(ledger.expiredSessions).toBe(0);
}

async function readLedgerEntries(address: string): Promise<string[]> {
  const client = await connectToServer(address);
  try {
    await client.sync(LEDGER_PATH);
    return (await client.getChildren(LEDGER_PATH)).children;
  } finally {
    await client.close();
  }
}
