/** Tests that the `tree` strategy detects ACLs that would block the copy before it fences. The tree reads are faked. */
import { fake, buildMigrationArgs, runPreview } from "./fake-migration";
import { readArguments } from "../../../core/arguments/read";
import { listSteps } from "../../../core/engine/step";
import { collectMigrationSecrets } from "../../../core/migration/session/secrets";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { migrationSchema } from "../../../core/migration/state/schema";
import { handlers } from "../../../core/migration/session/handlers";
import { withMigrationRuntime } from "../../../core/migration/session/open";
import { copyTree } from "../../../core/zookeeper/tree/copy";
import type { Namespace } from "../../../core/zookeeper/tree/namespace";
import { ephemeralConflictError, maskedAclError } from "../../../core/zookeeper/tree/znode-errors";
import { createTestContext } from "../runtime";

jest.mock("../../../core/zookeeper/tree/copy", () => ({ copyTree: jest.fn() }));
jest.mock("../../../core/zookeeper/tree/survey", () => ({
  async surveyTree(endpoint: Namespace) {
    const isOwner = (await endpoint.identities?.())?.some(({ id }) => id.startsWith("app:"));
    return { znodes: 5, bytes: 5, masked: isOwner ? [] : ["/app/locked"] };
  },
}));

const buildTreeArgs = (digests?: string[]) =>
  buildMigrationArgs({ strategy: { kind: "tree", roots: ["/app"], digests } });
const OWNER = ["other:first", "app:hunter2"];

test("tree refuses a znode whose ACL it cannot read", async () => {
  expect(await runPreview(buildTreeArgs())).toMatch(/\/app\/locked.*strategy\.digests/);
});

test("the owner's digest is accepted, and appears in no plan or problem", async () => {
  expect(await runPreview(buildTreeArgs(OWNER))).toBe("accepted");
  expect(JSON.stringify(planMoveOffline(buildTreeArgs(OWNER), "target"))).not.toContain("hunter2");
  expect(collectMigrationSecrets(buildTreeArgs(OWNER))).toContain("hunter2");
  const wrong = { ...buildTreeArgs(), strategy: { kind: "tree", roots: ["/app"], digests: ["hunter2"] } };
  expect(JSON.stringify(readArguments(migrationSchema, wrong))).toMatch(/^(?!.*hunter2).*user:password/);
});

test.each([
  ["an ACL", maskedAclError, OWNER, "/app/a: found an ACL"],
  [
    "a client, before it has come to a hidden ACL",
    ephemeralConflictError,
    undefined,
    "/app/locked: found an ACL",
  ],
  ["a client", ephemeralConflictError, OWNER, "goes on"],
])("the first copy is stopped by %s", async (_what, refuse, digests, outcome) => {
  jest.mocked(copyTree).mockImplementation(({ source }) => Promise.reject(refuse(source, "/app/a")));
  const step = listSteps(planMoveOffline(buildTreeArgs(digests), "source")).find(
    ({ kind }) => kind === "tree.copy",
  )!;
  const copied = withMigrationRuntime(buildTreeArgs(digests), (runtime) =>
    handlers[step.kind]!.apply({ ...createTestContext(step, fake.runtime), runtime }),
  );
  expect(
    await copied.then(
      () => "goes on",
      (error: Error) => error.message,
    ),
  ).toContain(outcome);
});
