/** A new kind of consumer needs nothing but its own object, and a place in the list of kinds. */
import type { Stage } from "../../../core/engine/step";
import { stepsOf } from "../../../core/engine/step";
import { offlineConsumers } from "../../../core/migration/state/consumers";
import { repointStages } from "../../../core/migration/plan/consumer-stages";
import { planRollbackOffline, planMoveOffline } from "../../../core/migration/plan/offline";
import { handlers } from "../../../core/migration/session/handlers";
import { readConfiguration } from "../../../stacks/configuration";
import { ensembleInput, existing } from "../zookeeper/samples";
import { play } from "./toy-consumer";
import { askedRoute } from "../../../core/migration/state/route";
import { parseMigration } from "../inputs";

// The toy consumer replaces Pegasus in the list of consumer kinds.
jest.mock("../../../core/consumers/pegasus/driver", () => ({
  pegasus: jest.requireActual<{ toy: unknown }>("./toy-consumer").toy,
}));

const players = { toy1: { connection: { host: "10.0.0.61" } } };
const consumers = [{ kind: "toy", name: "toy", players }];
const args = parseMigration({ source: existing, target: ensembleInput(), consumers });
const consumer = offlineConsumers(args)[0]!;
const toyStepsOf = (stages: readonly Stage[]) =>
  stepsOf({ stages })
    .map(({ id }) => id)
    .filter((id) => id.includes("toy"));

test("the consumer is checked, fenced, repointed and released, in both a migration and a rollback", () => {
  expect(toyStepsOf(planMoveOffline(args, "target", [consumer]).stages)).toEqual(["try toy", "stop toy"]);
  expect(toyStepsOf(repointStages(args, consumer, askedRoute(args, "target")))).toEqual([
    "edit toy",
    "resume toy",
  ]);
  expect(toyStepsOf(planRollbackOffline(args, [consumer]).stages)).toEqual([
    "stop toy",
    "edit toy",
    "resume toy",
  ]);
});

test("the consumer's hosts get the stack's SSH settings, whatever its host argument is called", () => {
  const { args } = readConfiguration(
    {
      ssh: JSON.stringify({ user: "sre", configFile: "none", insecureIgnoreHostKey: true }),
      consumers: JSON.stringify({ toy: { kind: "toy", players } }),
    },
    () => () => undefined,
  );
  expect(args).toHaveProperty("consumers.toy.players.toy1.connection.user", "sre");
});

test("the consumer's step handlers are registered", () => {
  expect(handlers[play.kind]).toBe(play.handler);
});
