/** Tests which files of a server rule out its restart. test/e2e/refusals/rehearsal.test.ts has real servers. */
import { restartUnlessAclsAtRisk } from "../../../../core/zookeeper/server/acl-loss";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { fakeEnsemble, FakeRuntime } from "../../runtime";
import { fakeAclFiles, type AclFiles } from "../acl-files";
import { createFakeServerSocket } from "../fake-client-port";

const SRVR = SRVR_3_4_14.replace("standalone", "leader").replace("Zxid: 0x0", "Zxid: 0x100");
const TENANTS = ["a", "b", "c", "d", "e"].map((user) => ({ create: `/${user}`, user }));
const CHURN = [1, 2, 3, 4, 5].flatMap(() => [{ create: "/lock", user: "a" }, { delete: "/lock" }]);

async function tryRestart(files: AclFiles, { isPaused = false, during = files } = {}) {
  const runtime = new FakeRuntime(["zk1"]).withArguments({ ensemble: (side) => fakeEnsemble(side, ["zk1"]) });
  runtime.host("zk1").dial = async () => createFakeServerSocket("leader", 0, { srvr: SRVR });
  const server = runtime.ensemble("source").server("zk1");
  fakeAclFiles(runtime.host("zk1"), files);
  const restart = jest.fn(async () => fakeAclFiles(runtime.host("zk1"), during));
  const warnings: string[] = [];
  const warn = (warning: string) => void warnings.push(warning);
  const outcome = await restartUnlessAclsAtRisk(server, restart, { isPaused, warn });
  const obstacle = outcome.restarted ? undefined : outcome.reason;
  expect(restart).toHaveBeenCalledTimes(obstacle ? 0 : 1);
  return { obstacle, warnings };
}

test.each<[string, AclFiles]>([
  ["no ACL is used", {}],
  ["four ACLs were introduced", { txns: TENANTS.slice(1) }],
  ["ACLs were introduced twenty minutes ago", { txns: TENANTS, ageMinutes: 20 }],
  ["one new ACL is used again and again", { txns: TENANTS.map((txn) => ({ ...txn, user: "a" })) }],
  ["znodes come and go with an ACL that another znode keeps", { znodes: { "/app": "a" }, txns: CHURN }],
])("a server is restarted if %s", async (_, files) => {
  expect(await tryRestart(files)).toEqual({ obstacle: undefined, warnings: [] });
});

test.each<[string, AclFiles]>([
  ["tenants get their own ACLs", { txns: TENANTS }],
  ["the snapshot already has those tenants", { znodes: { "/a": "a", "/b": "b", "/c": "c" }, txns: TENANTS }],
  ["the only znode with an ACL comes and goes", { txns: CHURN }],
  ["the znode that kept the ACL is gone", { znodes: { "/app": "a" }, txns: [{ delete: "/app" }, ...CHURN] }],
  [
    "the only ephemeral with an ACL ends with each session",
    {
      txns: [1n, 2n, 3n, 4n, 5n].flatMap((session) => [
        { create: "/lock", user: "a", session },
        { close: session },
      ]),
    },
  ],
])("a server is restarted only while writes are paused if %s", async (_, files) => {
  expect((await tryRestart(files)).obstacle).toMatch(
    /^clients keep introducing ACLs.* paused for 10 minutes$/,
  );
  expect((await tryRestart(files, { isPaused: true })).obstacle).toBeUndefined();
});

test.each([false, true])("a snapshot that lacks an ACL is not loaded (paused: %s)", async (isPaused) => {
  const files = { znodes: { "/a": undefined }, txns: TENANTS.slice(0, 1), ageMinutes: 600 };
  expect((await tryRestart(files, { isPaused })).obstacle).toMatch(
    /^snapshot.\w+ on zk1 lacks the ACL of "\/a"/,
  );
});

test("files that cannot be read rule out the restart", async () => {
  expect((await tryRestart({ txns: TENANTS, isCorrupt: true })).obstacle).toMatch(/^it is unknown whether/);
});

test("an ACL that is introduced during the restart after all is reported", async () => {
  const during = { txns: TENANTS.slice(0, 1), firstZxid: 0x101n };
  expect((await tryRestart({}, { during })).warnings).toEqual([
    expect.stringContaining('"/a" got a new ACL while zk1 restarted'),
  ]);
});
