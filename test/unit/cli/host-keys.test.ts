/** `pulumi-zookeeper host-keys` with hosts that it cannot ask. test/contract/host-keys.test.ts uses real servers. */
import { printHostKeys } from "../../../stacks/host-keys";

test("a host that is written with its user is reported, not skipped", async () => {
  const lines: string[] = [];
  const connections = [{ where: "ops@zk1", connection: { host: "ops@zk1" } }];
  expect(await printHostKeys(connections, (line) => lines.push(line))).toBe(false);
  expect(lines.slice(1)).toEqual([expect.stringMatching(/^# ops@zk1: .*Write user: ops, host: zk1\./)]);
});
