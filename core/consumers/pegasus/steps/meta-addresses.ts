/**
 * Keeps the addresses of Pegasus's meta servers ("metas") current while a plan runs. A step's params list, for each meta,
 * the name of its host (`name`) and every `host:port` by which Pegasus may refer to it (`names`). The arguments or a
 * host's addresses may have changed since the run was planned, so the `host:port` values are looked up again.
 *
 * That is done only once in an operation. While the metas are stopped, Pegasus keeps serving for only some seconds, so no
 * step may spend time on repeating a lookup.
 */
import { ask, type Answer } from "../../../engine/ask";
import type { ConsumerStepContext } from "../../define-step";
import type { PegasusArgs } from "../args";
import { observeMetaNames } from "../server-names";
import type { MetaEndpoint } from "../shell-location";
import { clusterParams } from "./params";

type AnyStepContext = ConsumerStepContext<PegasusArgs, object>;

/** Replaces the planned addresses in the context's params. A host that is unreachable or no longer declared keeps them. */
export async function refreshMetaAddresses<Context extends AnyStepContext>(
  context: Context,
): Promise<Context> {
  const planned = clusterParams.safeParse(context.params);
  // Some steps, such as an edit, have no list of metas in their params.
  if (!planned.success) return context;
  const metas = await Promise.all(planned.data.metas.map((meta) => refreshMeta(context, meta)));
  // The context is changed in place, because a copy would evaluate its getter `host`, which throws if the step has no host.
  return Object.assign(context, { params: { ...context.params, metas } });
}

async function refreshMeta(context: AnyStepContext, meta: MetaEndpoint): Promise<MetaEndpoint> {
  const addresses = await lookUpOnce(context, meta);
  return addresses.state === "known" ? { ...meta, names: addresses.value } : meta;
}

type Lookup = Promise<Answer<string[]>>;

function lookUpOnce(context: AnyStepContext, meta: MetaEndpoint): Lookup {
  const lookups = lookupsByOperation.getOrInsert(context.runtime.ending, new Map());
  return lookups.getOrInsertComputed(`${meta.name}:${meta.port}`, () => ask(lookUpAddresses(context, meta)));
}

/** Each operation has its own signal `runtime.ending`, which therefore serves as the operation's identity. */
const lookupsByOperation = new WeakMap<AbortSignal, Map<string, Lookup>>();

async function lookUpAddresses(
  { runtime, consumer }: AnyStepContext,
  { name, port }: MetaEndpoint,
): Promise<string[]> {
  const host = runtime.host(name);
  const config = await host.readFile(consumer.configPath);
  return observeMetaNames(host, { port, config, shell: consumer.shell });
}
