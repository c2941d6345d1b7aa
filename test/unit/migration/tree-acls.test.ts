/** With `tree`, an ACL that keeps the copy out is found before the fence. The survey and the copy are fakes here. */
import { fake, migration, preview } from "./fake-migration";
import { readArguments } from "../../../core/arguments/read";
import { stepsOf } from "../../../core/engine/step";
import { collectMigrationSecrets } from "../../../core/migration/session/secrets";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { migrationSchema } from "../../../core/migration/state/schema";
import { handlers } from "../../../core/migration/session/handlers";
import { withMigrationRuntime } from "../../../core/migration/session/open";
import { copyTree } from "../../../core/zookeeper/tree/copy";
import type { Namespace } from "../../../core/zookeeper/tree/namespace";
import { refuseEphemeral, refuseMasked } from "../../../core/zookeeper/tree/refuse";
import { contextOf } from "../runtime";

jest.mock("../../../core/zookeeper/tree/copy", () => ({ copyTree: jest.fn() }));
jest.mock("../../../core/zookeeper/tree/survey", () => ({
  async surveyTree(endpoint: Namespace) {
    const isOwner = (await endpoint.identities?.())?.some(({ id }) => id.startsWith("app:"));
    return { znodes: 5, bytes: 5, masked: isOwner ? [] : ["/app/locked"] };
  },
}));

const tree = (digests?: string[]) => migration({ strategy: { kind: "tree", roots: ["/app"], digests } });
const OWNER = ["other:first", "app:hunter2"];

test("tree refuses a znode whose ACL it cannot read", async () => {
  expect(await preview(tree())).toMatch(/\/app\/locked.*strategy\.digests/);
});

test("the owner's digest is accepted, and appears in no plan or problem", async () => {
  expect(await preview(tree(OWNER))).toBe("accepted");
  expect(JSON.stringify(planMoveOffline(tree(OWNER), "target"))).not.toContain("hunter2");
  expect(collectMigrationSecrets(tree(OWNER))).toContain("hunter2");
  const wrong = { ...tree(), strategy: { kind: "tree", roots: ["/app"], digests: ["hunter2"] } };
  expect(JSON.stringify(readArguments(migrationSchema, wrong))).toMatch(/^(?!.*hunter2).*user:password/);
});

test.each([
  ["an ACL", refuseMasked, OWNER, "/app/a: found an ACL"],
  ["a client, before it has come to a hidden ACL", refuseEphemeral, undefined, "/app/locked: found an ACL"],
  ["a client", refuseEphemeral, OWNER, "goes on"],
])("the first copy is stopped by %s", async (_what, refuse, digests, outcome) => {
  jest.mocked(copyTree).mockImplementation(({ source }) => Promise.reject(refuse(source, "/app/a")));
  const step = stepsOf(planMoveOffline(tree(digests), "source")).find(({ kind }) => kind === "tree.copy")!;
  const copied = withMigrationRuntime(tree(digests), (runtime) =>
    handlers[step.kind]!.apply({ ...contextOf(step, fake.runtime), runtime }),
  );
  expect(
    await copied.then(
      () => "goes on",
      (error: Error) => error.message,
    ),
  ).toContain(outcome);
});
