/**
 * The version and flags of an existing source come from its running servers, or from the journal once they are stopped.
 */
import type { Run } from "../../../core/engine/journal";
import { withFlags, withTraitsThen } from "../../../core/migration/state/sides";
import type { ServerFacts } from "../../../core/zookeeper/observation/observe";
import { planMove } from "../../../core/migration/plan/whole-ensemble";
import { configOf, ensemble, existing, serving } from "../zookeeper/samples";
import { askedRoute } from "../../../core/migration/state/route";
import { ensembleOf } from "../../../core/zookeeper/server/ensemble-of";
import { namesIn, observersIn } from "../../../core/zookeeper/server/ensemble";
import { parseExisting } from "../inputs";
import { ABSENT } from "../../../core/engine/fact";

const args = parseExisting(existing);
const plain = ensembleOf("source", args);
const running = plain.servers.map(({ name }) =>
  serving(plain, name, "follower", { config: configOf({ extendedTypesEnabled: "true" }) }),
);
const stopped: ServerFacts[] = running.map(({ server, seen }) => ({
  server,
  seen: { ...seen!, process: ABSENT, config: ABSENT },
}));

/** The source as it was when the migration was planned. */
const source = withFlags(plain, { servers: running, version: "3.5.9" });

function forwardFrom(from: typeof source): Run {
  const to = ensembleOf("target", ensemble());
  const plan = planMove(
    {
      route: askedRoute({ strategy: "snapshot", fence: "stopSource" }, "target"),
      from,
      to,
      consumerFence: [],
      acceptDataLoss: false,
    },
    {
      donor: "zk-old1",
      donorIs: "leader",
      donorLeads: true,
      compactOn: "zk-new1",
      reachableFrom: namesIn(from),
      reachableTo: namesIn(to),
    },
  );
  return { plan } as Run;
}

test("a running source has the version and flags that its servers report", () => {
  expect(source).toMatchObject({ version: "3.5.9", extendedTypes: true });
});

test("a stopped source has the version and flags that the journal recorded", () => {
  const facts = { servers: stopped };
  const now = withFlags(plain, facts);
  expect([now.version, now.extendedTypes]).toEqual([undefined, false]);
  expect(withTraitsThen(now, facts, forwardFrom(source))).toEqual(source);
  expect(withTraitsThen(now, facts, undefined)).toEqual(now);
});

test("servers without a quorum report their flags but not their version", () => {
  const facts = {
    servers: running.map((member) => ({ ...member, seen: { ...member.seen!, config: configOf({}) } })),
  };
  const now = withTraitsThen(withFlags(plain, facts), facts, forwardFrom(source));
  expect(now).toMatchObject({ version: "3.5.9", extendedTypes: false });
});

test("observers are known from the move", () => {
  const observersAfter = (run: Run) => observersIn(withTraitsThen(plain, { servers: stopped }, run));
  expect(observersAfter(forwardFrom(source.with({ observers: ["zk-old3"] })))).toEqual(["zk-old3"]);
});
