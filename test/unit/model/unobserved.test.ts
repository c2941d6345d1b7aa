/** Failed reads that were once taken for an absence. `npm run explore -- --reads` tries every read. */
import "./operator";
import { getMembers } from "./cluster";
import { sweepReads } from "./explorer/read-sweep";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator } from "./explorer/simulation";

test.each([
  ["list-stored-files", "destroy: an ensemble with a client"],
  ["list-files", "recover: hosts on which clients have written"],
  ["read-sockets", "destroy: undeclared client"],
  ["list-rules", "rollback: allow-list on the old hosts only"],
  ["list-forwarded-clients", "finalizing: a client came 10 s ago"],
  ["list-affected-services", "migration: the stop command stops other services"],
])("a failure of %s does not hide the hazard (%s)", async (read, hazard) => {
  expect(await sweepReads({ read, hazard })).toEqual([]);
});

test("status and up name a missing Python, and leave the forwarding alone", async () => {
  const stack = await createSimulator({ property: "no crash" })(parseSequence("default; up active=target"));
  const server = getMembers(stack.driver.cluster, "source")[0]!;
  // Without Python, the real script cannot ask the proxy, and reports the same state as without a keeper.
  const forwarding = { ...server.forwarding!, hasKeeper: false };
  Object.assign(server, { lacksPython: true, forwarding });
  const { text } = await stack.driver.status();
  expect(text).toContain("[python-missing]");
  expect(text).not.toContain("pulumi up repairs it");
  const { preview, outcome } = await stack.perform(parseCommand("up"));
  expect(preview?.output["data"]).toContain("Python is not installed");
  expect([outcome?.error, server.forwarding]).toEqual(["", forwarding]);
});
