/**
 * The function with which every Pegasus step is defined. The steps' common params are in `params.ts`, and the accessors
 * for their context in `context.ts`.
 */
import { HostUnreachable } from "../../../engine/errors";
import { createConsumerStepDefiner } from "../../define-step";
import { pegasusSchema, type PegasusArgs } from "../args";
import { refreshMetaAddresses } from "./meta-addresses";

const defineStep = createConsumerStepDefiner(pegasusSchema);

/**
 * Defines a Pegasus step. Its `observe` and `apply` are wrapped in two ways: they get the meta servers' current addresses
 * in their params, and their error for an unreachable host also says how to continue without that host.
 *
 * An `undo` is not wrapped, because it must start the meta servers without first waiting for a lost host.
 */
export const definePegasusStep: typeof defineStep = (definition) =>
  defineStep({
    ...definition,
    observe: (context) =>
      adviseOnLostHost(context.consumer, refreshMetaAddresses(context).then(definition.observe)),
    apply: (context) =>
      adviseOnLostHost(context.consumer, refreshMetaAddresses(context).then(definition.apply)),
  });

/**
 * Adds a way out to the error for an unreachable meta host. Every meta's file must be edited, so neither repeating the
 * command nor a rollback works while a host is lost.
 */
async function adviseOnLostHost<T>({ name, metas }: PegasusArgs, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof HostUnreachable) || !Object.hasOwn(metas, error.host)) throw error;
    // The only meta cannot be removed.
    if (Object.keys(metas).length === 1) throw error;
    const { host, code, failureCause, reason } = error;
    const fix =
      `${error.fix} A rollback needs this host too. If it is gone for good, keep it switched off, ` +
      `remove ${host} from consumers.${name}.metas, and run pulumi up.`;
    throw new HostUnreachable(host, { code, failureCause, reason, fix });
  }
}
