/**
 * The registry of script models: functions that simulate the product's shell scripts on a fake host. The files in
 * `scripts/` register the models. The contract and end-to-end tests cover the real scripts.
 * A model mirrors its script statement by statement, and must fail wherever the script would.
 */
import type { Script } from "../../../core/host/contract";
import type { Cluster, Machine, ServerMachine } from "./cluster";
import type { Disk } from "./disk";
import { NotModelled } from "./not-modelled";

export interface ScriptContext {
  readonly cluster: Cluster;
  readonly machine: Machine;
  /** `machine` typed as a server. Use it only in scripts that run on the host of a ZooKeeper server. */
  readonly server: ServerMachine;
  readonly disk: Disk;
  readonly stdin?: string | Buffer;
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
}

/** Like {@link modelScript}, for a script that is started with `spawn`. */
export function modelHeldScript<Params>(
  script: Script<Params, unknown>,
  model: NoInfer<ScriptModel<Params, HeldModel>>,
): void {
  models.set(script, model);
}

/** @throws NotModelled */
export function getScriptModel<Params, Result>(script: Script<Params, Result>): ScriptModel<Params, Result> {
  const model = models.get(script);
  if (!model) throw new NotModelled(`the script ${script.name}.`, "a file in scripts/, with modelScript");
  return model as ScriptModel<Params, Result>;
}
