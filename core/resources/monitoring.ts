/** The Pulumi lifecycle of `ZooKeeperMonitoring`, which delegates to `deliver-monitoring.ts`. */
import { Refusal } from "../engine/errors";
import { monitoringSchema } from "./monitoring-args";
import type { Caller } from "../migration/session/progress";
import { callerOf } from "../migration/session/progress";
import type { Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
  areSame,
  argumentsOf,
  outputs,
  plainError,
  readArgs,
  readForCheck,
  refused,
  urnOf,
  withSchemaCheck,
} from "./lifecycle";

/** Imported lazily, because Grafana's SDK is a fifth of the provider's files and most programs have no monitoring. */
const run = () => import("./deliver-monitoring");

export const monitoring: Lifecycle = withSchemaCheck({
  async check(_olds, news) {
    const read = readForCheck(monitoringSchema, news);
    if ("answer" in read) return read.answer;
    try {
      const { reviewMonitoring } = await run();
      const { files, unwatched } = reviewMonitoring(read.args);
      const plan = { files: files.map(({ path }) => path), unwatched };
      return accepted(news, { plan });
    } catch (error) {
      if (error instanceof Refusal) return refused(news, error.problems);
      throw error;
    }
  },

  async diff(_id, olds, news) {
    return { changes: !areSame(argumentsOf(olds), argumentsOf(news)) };
  },

  async create(inputs) {
    const { monitoringId } = await run();
    return {
      id: monitoringId(readArgs(monitoringSchema, inputs)),
      outs: await put(inputs, callerOf(urnOf(inputs))),
    };
  },

  async update(_id, olds, news) {
    return { outs: await put(news, callerOf(urnOf(news), urnOf(olds))) };
  },

  async read(id, props) {
    return { id, props };
  },

  async delete(_id, props) {
    try {
      const { removeMonitoring } = await run();
      await removeMonitoring(readArgs(monitoringSchema, props), callerOf(urnOf(props)));
    } catch (error) {
      throw plainError(error);
    }
  },
});

async function put(inputs: Properties, caller: Caller): Promise<Properties> {
  try {
    const { ensureMonitoring } = await run();
    const { changed } = await ensureMonitoring(readArgs(monitoringSchema, inputs), caller);
    return outputs({ ...inputs, changed });
  } catch (error) {
    throw plainError(error);
  }
}
