/**
 * Decides to which migrations the keys of the stack's configuration apply. A program may declare several migrations, but
 * its stack has only one set of keys.
 *
 * A key _steers_ a migration if it supplies an argument that the program has left out. For example, the key
 * `options.acceptLoss` supplies the argument `acceptLoss`. A migration is _open_ unless the program itself passes
 * `finalized: true`.
 *
 * | migration                | steered by the keys                                     |
 * | ------------------------ | ------------------------------------------------------- |
 * | open                     | yes, but a key that would steer several ones is refused |
 * | finalized by the program | only if the program has no open migration               |
 *
 * Each migration's constructor calls `completeFromStackConfig`, which records the migration. The records are therefore
 * complete only in the event loop's next turn, when the program has constructed all of its migrations.
 */
import {
  checkOptionsKey,
  listMigrationKeys,
  type ConfiguredArgument,
} from "../../core/configuration/operating-keys";
import { defineProblem, type Problem } from "../../core/engine/errors";
import { addConfiguredArguments, checkConfiguredArguments, readProjectConfig } from "./configured-arguments";
import * as pulumi from "./sdk";

/** A migration's arguments as the program has passed them. */
interface ProgramArgs {
  readonly finalized?: unknown;
}

/** The keys that steer each open migration, by the migration's name. */
type OpenMigrations = Map<string, readonly string[]>;

/** The Automation API runs the programs of several stacks in one process, so each stack has its own records. */
const openMigrationsByStack = new WeakMap<object, OpenMigrations>();
/** Stands for the stack of the resources that are constructed outside any stack. */
const NO_STACK = {};

/** Records a new migration, and returns its arguments, completed with the keys that steer it. */
export function completeFromStackConfig<Args extends ProgramArgs>(name: string, programArgs: Args): Args {
  const configured = listMigrationKeys(readProjectConfig());
  recordMigration(name, programArgs, configured);
  return addSteeredArguments(programArgs, configured);
}

/**
 * Records whether a migration is open, and which keys steer it. This replaces any earlier record under the same name.
 * @param configured the arguments that the stack's configuration sets
 */
export function recordMigration(
  name: string,
  programArgs: ProgramArgs,
  configured: readonly ConfiguredArgument[],
): void {
  if (!isOpen(programArgs)) {
    getOpenMigrations().delete(name);
    return;
  }
  const leftOut = configured.filter((argument) => Reflect.get(programArgs, argument.name) === undefined);
  const steeringKeys = leftOut.map(({ key }) => key);
  getOpenMigrations().set(name, steeringKeys);
}

/**
 * Fills in the arguments that the program has left out. For a finalized migration the added values are promises, because
 * the program may still construct an open migration. If it does, they resolve to undefined.
 */
function addSteeredArguments<Args extends ProgramArgs>(
  programArgs: Args,
  configured: readonly ConfiguredArgument[],
): Args {
  if (isOpen(programArgs)) return addConfiguredArguments(programArgs, configured);
  const willBeSteered = new Promise<boolean>((resolve) =>
    setImmediate(() => resolve(isSteeredSoFar(programArgs))),
  );
  const promised = configured.map((argument) => ({
    ...argument,
    value: willBeSteered.then((isSteered) => (isSteered ? argument.value : undefined)),
  }));
  return addConfiguredArguments(programArgs, promised);
}

/**
 * Reports invalid keys, keys that would steer several migrations, and arguments of this migration that contradict their
 * keys. It takes into account only the migrations that have been constructed so far.
 */
export async function checkStackConfiguration(name: string, programArgs: object): Promise<Problem[]> {
  const config = readProjectConfig();
  const invalidOptions = checkOptionsKey(config);
  if (invalidOptions.length > 0) return invalidOptions;
  if (!isSteeredSoFar(programArgs)) return [];
  const configured = listMigrationKeys(config);
  return [
    ...configured.flatMap(checkKeySteersOneMigration),
    ...(await checkConfiguredArguments(name, programArgs, configured)),
  ];
}

function checkKeySteersOneMigration(argument: ConfiguredArgument): Problem[] {
  const steered = [...getOpenMigrations()].filter(([, keys]) => keys.includes(argument.key));
  const names = steered.map(([name]) => name);
  return names.length > 1 ? [severalSteeredProblem(argument, names)] : [];
}

function isOpen({ finalized }: ProgramArgs): boolean {
  return finalized !== true;
}

/** Applies the table above to the migrations that have been constructed so far. */
function isSteeredSoFar(programArgs: ProgramArgs): boolean {
  return isOpen(programArgs) || getOpenMigrations().size === 0;
}

function getOpenMigrations(): OpenMigrations {
  const stack = pulumi.getStackResource() ?? NO_STACK;
  const migrations = openMigrationsByStack.get(stack) ?? new Map<string, readonly string[]>();
  openMigrationsByStack.set(stack, migrations);
  return migrations;
}

const severalSteeredProblem = defineProblem(
  "key-steers-several-migrations",
  ({ name, key }: ConfiguredArgument, migrations: readonly string[]) => ({
    where: key,
    message: `this key of the stack's configuration would apply to several migrations: ${migrations.join(", ")}.`,
    fix: `Make the program pass ${name} to each migration that it is meant for, and run: pulumi config rm ${key.includes(".") ? "--path " : ""}${key}`,
  }),
);
