import { createPluginProvider, type Lifecycles } from "../../../cli/plugin/provider";

test("pulumi import is refused, and says what to do instead", async () => {
  const provider = createPluginProvider({ ensemble: {} } as Lifecycles, { version: "1.0.0", schema: "{}" });
  const urn = "urn:pulumi:stack::project::zookeeper:index:ZooKeeperEnsemble::zk";
  await expect(provider.read?.("ensemble-1", urn)).rejects.toThrow(
    "import: found no arguments, and the SSH logins cannot be read from the hosts. Nothing was changed. Write the " +
      "resource into your program, with the arguments that it was made with, and run pulumi up: it takes over what is there.",
  );
});
