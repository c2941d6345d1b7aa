/** Whether the server from which a move was planned still leads. If not, we refuse and say what each server answers. */
import { Refusal } from "../../../../core/engine/errors";
import { stillLeads } from "../../../../core/zookeeper/steps/fence/still-leads";
import { contextOf, fakeEnsemble, FakeRuntime } from "../../runtime";
import { answering, type State } from "../answering";

// These tests do not wait. The first look decides.
jest.mock("../../../../core/engine/wait", () => ({ waitFor: (observe: () => unknown) => observe() }));

const NAMES = ["zk1", "zk2", "zk3"];
const source = fakeEnsemble("source", NAMES);
const step = stillLeads.step(
  { server: source.server("zk2") },
  { id: "zk2 still leads", params: { servers: NAMES, observers: [] } },
);

function ensemble(...states: readonly State[]) {
  const runtime = new FakeRuntime(NAMES).having({ ensemble: () => source });
  states.forEach((state, at) => (runtime.host(NAMES[at]!).dial = async () => answering(state)));
  return contextOf(step, runtime);
}

const leads = stillLeads.handler;

test.each<[string, State[]]>([
  ["it leads", ["follower", "leader", "follower"]],
  ["it leads, and one of its followers is down", ["stopped", "leader", "follower"]],
  ["all were stopped before the run started over", ["stopped", "stopped", "stopped"]],
  ["its followers were stopped, and nobody leads", ["stopped", "no quorum", "stopped"]],
  ["its followers were stopped, and it has not noticed", ["stopped", "leader", "stopped"]],
  ["one whose host has booted looks for the others", ["stopped", "stopped", "no quorum"]],
])("%s: passed", async (_, states) => {
  const context = ensemble(...states);
  expect(await leads.observe(context)).toMatchObject({ done: true });
  await expect(leads.apply(context)).resolves.toBeUndefined();
});

test.each<[string, State[]]>([
  ["another leads", ["leader", "follower", "follower"]],
  ["another leads, and it is down", ["leader", "stopped", "follower"]],
  ["two say that they lead", ["leader", "leader", "follower"]],
  ["it follows one whose host is out of reach", ["unreachable", "follower", "follower"]],
  ["an election does not end", ["no quorum", "no quorum", "no quorum"]],
  ["it has lost its followers, who elect another", ["no quorum", "leader", "no quorum"]],
])("%s: refused", async (_, states) => {
  const context = ensemble(...states);
  expect(await leads.observe(context)).toMatchObject({ done: false });
  await expect(leads.apply(context)).rejects.toThrow(Refusal);
});

test("the refusal says what each server answers, and that the same command plans anew", async () => {
  await expect(leads.apply(ensemble("leader", "follower", "unreachable"))).rejects.toThrow(
    "zk2: found zk1 leader 3.4.14, zk2 follower 3.4.14, zk3 is out of reach; expected zk2 in the lead, as when the move was " +
      "planned: its files are taken, and it is stopped last. Run the same command again: it plans the move from the server that leads then.",
  );
});
