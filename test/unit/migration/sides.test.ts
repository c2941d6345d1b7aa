/** Version and flags of a source that somebody else installed: as its servers show them, or did before they stopped. */
import type { Run } from "../../../core/engine/journal";
import { withFlags, withLimitsThen } from "../../../core/migration/sides";
import { existingEnsembleSchema } from "../../../core/zookeeper/args";
import type { ServerFacts } from "../../../core/zookeeper/observe";
import { sideOfExisting, sideOfManaged } from "../../../core/zookeeper/side";
import { planMove } from "../../../core/zookeeper/snapshot/plan";
import { ensemble, existing, serving } from "../zookeeper/samples";
import { askedRoute } from "../../../core/migration/route";

const desired = existingEnsembleSchema.parse(existing);
const plain = sideOfExisting(desired);
const running = plain.servers.map(({ name }) => serving(plain, name, "follower", { extendedTypes: true }));
const stopped: ServerFacts[] = running.map(({ server, seen }) => ({
  server,
  seen: { ...seen!, pid: undefined, extendedTypes: false },
}));

/** The source when the move left it. */
const source = withFlags(desired, { servers: running, version: "3.5.9" });

function forwardFrom(origin: typeof source): Run {
  const destination = sideOfManaged(ensemble());
  const [from, foldOn] = [origin.servers[0]!, { server: destination.servers[0]!, side: destination }];
  const plan = planMove(
    {
      route: askedRoute({ strategy: "snapshot", fence: "stopSource" }, "target"),
      origin,
      destination,
      consumerFence: [],
      acceptDataLoss: false,
    },
    {
      from,
      fromIs: "leader",
      fromLeads: true,
      foldOn,
      reachableOrigin: origin.servers,
      reachableDestination: destination.servers,
    },
  );
  return { plan } as Run;
}

test("while it runs, its version and flags are those that its servers show", () => {
  expect(source).toMatchObject({ version: "3.5.9", extendedTypes: true });
});

test("once it is stopped, they are those of when it was left, as the journal has them", () => {
  const facts = { servers: stopped };
  const now = withFlags(desired, facts);
  expect(now).toMatchObject({ version: undefined, extendedTypes: false });
  expect(withLimitsThen(now, facts, forwardFrom(source))).toEqual(source);
  expect(withLimitsThen(now, facts, undefined)).toEqual(now);
});

test("servers without a quorum do not say their version, but show their flags", () => {
  const facts = { servers: running.map((one) => ({ ...one, seen: { ...one.seen!, extendedTypes: false } })) };
  const now = withLimitsThen(withFlags(desired, facts), facts, forwardFrom(source));
  expect(now).toMatchObject({ version: "3.5.9", extendedTypes: false });
});
