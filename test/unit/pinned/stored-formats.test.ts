/**
 * What this release writes to journals and to Pulumi's state. If a snapshot changes a name or shape that has been
 * released, raise `JOURNAL_FORMAT` or `SCHEMA_VERSION`. To regenerate: `npm run test:unit -- pinned -u`.
 */
import { PHASE_NAMES, stepsOf } from "../../../core/engine/step";
import { FORMAT, toStored } from "../../../core/engine/stored-plan";
import { ensembleId, migrationId } from "../../../core/migration/state/args";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { outputs } from "../../../core/resources/lifecycle";
import { parseMigration } from "../inputs";
import { ensembleInput, existing } from "../zookeeper/samples";

const args = parseMigration({ source: existing, target: ensembleInput(), strategy: "live" });

test("the journal's format, phases, and the fields of a stored plan", () => {
  const plan = toStored(planMoveOffline(args, "target"));
  const params = stepsOf(plan).map(
    ({ kind, params }) => [kind, Object.keys(params).sort().join(", ")] as const,
  );
  expect({
    format: FORMAT,
    phases: PHASE_NAMES,
    planFields: Object.keys(plan).sort(),
    route: plan.route,
    paramsByKind: Object.fromEntries(params),
  }).toMatchSnapshot();
});

test("the state's schema version, and the ids that name the directories on the hosts", () => {
  expect({
    ...outputs({}),
    migration: migrationId(args),
    ensemble: ensembleId(args.target),
  }).toMatchSnapshot();
});
