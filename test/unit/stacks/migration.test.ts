/** What the stack's program asks Pulumi to store. Pulumi's own mocks replace its engine. */
import * as pulumi from "@pulumi/pulumi";
import { createResourcesFromConfig } from "../../../stacks/migration";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../zookeeper/samples";

jest.mock("../../../core/configuration/openssh", () => ({ createSshConfigLookup: () => () => undefined }));

test("the logins that all hosts share reach every resource only as secrets", async () => {
  const inputs: unknown[] = [];
  await pulumi.runtime.setMocks({
    newResource(args) {
      if (args.custom) inputs.push(args.inputs);
      return { id: args.name, state: args.inputs };
    },
    call: () => ({}),
  });
  const config = {
    sshPassword: "planted",
    ssh: JSON.stringify({ insecureIgnoreHostKey: true, proxy: { host: "bastion", password: "planted" } }),
    source: JSON.stringify(EXISTING_ENSEMBLE),
    target: JSON.stringify(buildEnsembleInput()),
    consumers: JSON.stringify({
      events: { kind: "clickhouse", hosts: { ck1: { connection: { host: "ck1" } } } },
    }),
  };
  pulumi.runtime.setAllConfig(
    Object.fromEntries(Object.entries(config).map(([key, text]) => [`${pulumi.getProject()}:${key}`, text])),
  );

  const { repoints } = createResourcesFromConfig();
  await new Promise((resolve) => void repoints!["events"]!.urn.apply(resolve));

  const hideSecrets = (_key: string, value: unknown) =>
    pulumi.runtime.isRpcSecret(value) ? "[secret]" : value;
  expect(inputs).toHaveLength(3);
  for (const properties of inputs) {
    expect(JSON.stringify(properties)).toContain("planted");
    expect(JSON.stringify(properties, hideSecrets)).not.toContain("planted");
  }
});
