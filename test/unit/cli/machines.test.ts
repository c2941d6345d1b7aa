/** Which of the hosts that `init` logs in to it trusts. The hosts and their SSH are fakes. */
import { MachineRegistry } from "../../../cli/init/machines";
import { OperatorPrompt } from "../../../cli/init/operator";

const [CLIENT, TARGET] = ["192.0.2.66", "192.0.2.21"];
const toKey = (character: string) => `ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI${character.repeat(43)}`;
const mockKeys: Record<string, string> = {};

jest.mock("../../../stacks/host-keys", () => ({
  fetchHostKey: async (address: string) => mockKeys[address],
  formatKeyFingerprint: () => "SHA256:…",
}));
jest.mock("../../../core/configuration/openssh", () => ({ createSshConfigLookup: () => () => undefined }));
// Every host claims both addresses.
jest.mock("../../../core/migration/session/runtime", () => ({
  withRuntime: async ({ hosts: [hosts] }: { hosts: object[] }) => ({
    host: Object.values(hosts!)[0] as unknown,
    hostname: "host",
    addresses: ["192.0.2.66", "192.0.2.21"],
    resolved: new Map(),
  }),
}));

async function registerClient() {
  const operator = Object.assign(new OperatorPrompt([], true), { log: () => undefined });
  const registry = new MachineRegistry({ user: "ops" }, operator);
  return { registry, client: await registry.logInAndRegister(CLIENT, "a client", { isStranger: true }) };
}

test("a client that claims a new host's address is not taken for that host", async () => {
  Object.assign(mockKeys, { [CLIENT]: toKey("C"), [TARGET]: toKey("T") });
  const { registry } = await registerClient();
  const target = await registry.logInAndRegister(TARGET, "a new host");
  expect(target.written).toMatchObject({ connection: { host: TARGET, hostKey: toKey("T") } });
});

test("a client may get the sudo password only once it has proved to be a host that the operator named", async () => {
  Object.assign(mockKeys, { [CLIENT]: toKey("T"), [TARGET]: toKey("T") });
  const { registry, client } = await registerClient();
  expect(registry.wouldExposePassword(client)).toBe(false);
  registry.sudoPassword = "secret";
  expect(registry.wouldExposePassword(client)).toBe(true);
  expect(await registry.logInAndRegister(TARGET, "a new host")).toBe(client);
  expect(registry.wouldExposePassword(client)).toBe(false);
});
