import { createPluginProvider, type Lifecycles } from "../../../cli/plugin/provider";

test("pulumi import is refused, and says what to do instead", async () => {
  const provider = createPluginProvider({ ensemble: {} } as Lifecycles, { version: "1.0.0", schema: "{}" });
  const urn = "urn:pulumi:stack::project::zookeeper:index:ZooKeeperEnsemble::zk";
  await expect(provider.read?.("ensemble-1", urn)).rejects.toThrow(
    /^zk: this resource cannot be imported.*run pulumi up.*takeOverFrom.*\[import-unsupported\]$/,
  );
});
