/** The options of `pulumi-zookeeper load`. test/contract/tree-copy-dump.test.ts loads a dump. */
import { loadDump } from "../../../cli/load-dump";

test.each(["zk1", "zk1:218100"])("--server %s is refused", async (server) => {
  await expect(loadDump(__filename, server)).rejects.toMatchObject({ code: "server-option-invalid" });
});
