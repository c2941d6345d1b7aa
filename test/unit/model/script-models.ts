/**
 * The registry of what each of the product's shell scripts does to a fake host. The files in `scripts/` fill it. Whether
 * the real scripts do the same is for the contract tests and the lab to show.
 *
 * A model mirrors its script statement by statement, and must not be more forgiving.
 */
import type { Script } from "../../../core/host/contract";
import type { Cluster, Machine, ServerMachine } from "./cluster";
import type { Disk } from "./disk";
import { NotModelled } from "./not-modelled";

export interface ScriptContext {
  readonly cluster: Cluster;
  readonly machine: Machine;
  /** The same machine, for scripts that only run on the host of a ZooKeeper server. */
  readonly server: ServerMachine;
  readonly disk: Disk;
}

type ScriptModel<Params, Result> = (context: ScriptContext, params: Params) => Result;

const models = new Map<unknown, unknown>();

/** @param model returns the script's typed result, or throws `CommandFailed` */
export function modelScript<Params, Result>(
  script: Script<Params, Result>,
  model: NoInfer<ScriptModel<Params, Result>>,
): void {
  models.set(script, model);
}

/** What a script that was started with `spawn` does until it is released. */
export interface HeldModel {
  readonly firstLine: string;
  /** The ports on which it accepts connections. @default none */
  readonly ports?: readonly number[];
  /** The address to which it forwards those ports. @default it listens itself */
  readonly leadsTo?: string;
}

/** Like {@link modelScript}, for a script that is started with `spawn`. */
export function modelHeldScript<Params>(
  script: Script<Params, unknown>,
  model: NoInfer<ScriptModel<Params, HeldModel>>,
): void {
  models.set(script, model);
}

/** @throws NotModelled */
export function findModel<Params, Result>(script: Script<Params, Result>): ScriptModel<Params, Result> {
  const model = models.get(script);
  if (!model) throw new NotModelled(`the script ${script.name}.`, "a file in scripts/, with modelScript");
  return model as ScriptModel<Params, Result>;
}
