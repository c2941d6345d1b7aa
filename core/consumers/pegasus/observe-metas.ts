/**
 * Inspects the host of each declared Pegasus meta server ("meta"): its config.ini, the names by which Pegasus knows the
 * meta, and whatever would prevent editing that file or restarting the meta. A host that cannot be inspected is reported
 * as `unreachable`, so that the checks can refuse the move. Changes nothing.
 */
import { listHostNames } from "../../arguments/hosts";
import { MigrationError, type Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { joinHostAndPort } from "../../host/host-and-port";
import { defineScript } from "../../host/script";
import { checkReplaceable } from "../../journal/replaceable";
import { getHostAddress } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { PegasusArgs } from "./args";
import { DEFAULT_META_PORT, readMetaPort } from "./config";
import type { MetaFacts } from "./facts";
import { hasPendingRestart } from "./meta-service";
import { observeMetaNames } from "./server-names";

export function observeMetas(runtime: RuntimeContext, consumer: PegasusArgs): Promise<MetaFacts[]> {
  return Promise.all(listHostNames(consumer.metas).map((name) => observeMeta(runtime, consumer, name)));
}

async function observeMeta(runtime: RuntimeContext, consumer: PegasusArgs, name: string): Promise<MetaFacts> {
  const address = getHostAddress(consumer.metas, name);
  try {
    const host = runtime.host(name);
    const [config, fileProblems, toolProblems] = await Promise.all([
      host.readFile(consumer.configPath),
      checkReplaceable(host, consumer.configPath),
      checkRequiredTools(host),
    ]);
    const port = config ? readMetaPort(config) : DEFAULT_META_PORT;
    const [names, isComingBack] = await Promise.all([
      observeMetaNames(host, { port, config, shell: consumer.shell }),
      hasPendingRestart({ runtime, host, args: { port } }),
    ]);
    return {
      name,
      address,
      config,
      editAndRestartProblems: [...fileProblems, ...toolProblems],
      port,
      isComingBack,
      names,
    };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const port = DEFAULT_META_PORT;
    const names = [name, address].map((hostName) => joinHostAndPort(hostName, port));
    return { name, address, unreachable: error.message, port, names };
  }
}

/** Checks that the host has the programs needed to restart a meta and inspect its process. */
export async function checkRequiredTools(host: Host): Promise<Problem[]> {
  const missing = await host.query(findMissingTools, { args: ["setsid", "flock", "timeout", "getconf"] });
  if (missing.length === 0) return [];
  return [
    {
      code: "pegasus-tools-missing",
      where: host.name,
      message: `the host has no ${missing.join(", ")}. The meta server cannot be restarted and checked without these programs.`,
      fix: "Install util-linux, coreutils and the C library's tools there.",
    },
  ];
}

export const findMissingTools = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-missing-tools.sh",
).returning(({ stdout }) => stdout.split("\n").filter(Boolean));
