/**
 * Accessors for the context of a running Pegasus step. They combine the step's stored params (`params.ts`) with the
 * consumer's current arguments. A "meta" is one of Pegasus's meta servers.
 */
import type { z } from "zod";
import { UnknownHost } from "../../../engine/errors";
import type { ConsumerStepContext } from "../../define-step";
import type { PegasusArgs } from "../args";
import type { Meta } from "../meta-service";
import { requireRecord } from "../record";
import { toShellLocation, type MetaEndpoint, type ShellLocation } from "../shell-location";
import type { SettingsLocation } from "../table-settings";
import type { clusterParams, metaParams, recordedParams, recoveryParams } from "./params";

export type Context<Params extends z.ZodType = typeof clusterParams> = ConsumerStepContext<
  PegasusArgs,
  z.output<Params>
>;

export type RecoveryContext = Context<typeof recoveryParams>;

export function getShellLocation({ consumer, params }: Context): ShellLocation {
  return toShellLocation(consumer, params.metas, params.shellOn);
}

/** Omits the metas that the user has removed from the arguments since planning. */
export function listDeclaredMetas({ consumer, params }: Context): MetaEndpoint[] {
  return params.metas.filter(({ name }) => Object.hasOwn(consumer.metas, name));
}

/** The meta on the step's host. */
export function getStepMetaServer({ runtime, host, consumer, params }: Context<typeof metaParams>): Meta {
  const { start, stop, configPath: path } = consumer;
  const port = params.metas.find(({ name }) => name === host.name)?.port;
  if (port === undefined)
    throw new UnknownHost(
      host.name,
      params.metas.map(({ name }) => name),
    );
  return { runtime, host, args: { port, path, start, stop, autoRestarts: params.comesBack } };
}

export function getSettingsLocation(context: Context): SettingsLocation {
  return { consumer: context.consumer.name, metas: listDeclaredMetas(context) };
}

/** Path of the metadata below the chroot. */
export function getMetadataRoot({ consumer, params }: Context<typeof recordedParams>): string {
  return consumer.clusterRoot ?? requireRecord(params).root;
}
