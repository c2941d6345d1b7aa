/** Converts the lab's inventory to resource arguments, for programs that drive the resources without Pulumi. */
import { readFileSync } from "node:fs";
import { CLOSE_SESSION_TXN, hasReleaseTrait } from "../../core/zookeeper/config/releases";
import type { Inventory } from "./inventory";
import { buildStackConfig, type StackOptions } from "./stack-config";

/** Resource arguments in the form that a user writes, before validation. */
export interface Arguments {
  source: Ensemble;
  target: Ensemble;
  consumers: Record<string, Record<string, unknown>>;
  [option: string]: unknown;
}
export interface Ensemble {
  hosts: Record<string, { connection: Record<string, unknown>; address?: string }>;
  [argument: string]: unknown;
}

/**
 * Builds the stack's configuration, adds the SSH login to every host and flattens `options`, as core/configuration/configuration.ts
 * does.
 */
export function buildLabArguments(inventory: Inventory, options: StackOptions = {}): Arguments {
  const {
    ssh,
    options: extraOptions,
    ...rest
  } = structuredClone(buildStackConfig(inventory, options)) as unknown as Arguments & {
    ssh: { readonly user: string; readonly privateKeyFile: string };
    options?: Record<string, unknown>;
  };
  const args: Arguments = { ...rest, ...extraOptions };
  // Keep `perDialTimeout` short, because the fault tests wait that long for each host that is off. It still allows a
  // handshake on a busy machine.
  const login = {
    user: ssh.user,
    privateKey: readFileSync(ssh.privateKeyFile, "utf8"),
    dialErrorLimit: 1,
    perDialTimeout: 10,
  };
  for (const part of [args.source, args.target, ...Object.values(args.consumers)] as Partial<Ensemble>[]) {
    const metas = (part as { metas?: Ensemble["hosts"] }).metas;
    for (const host of Object.values({ ...part.hosts, ...metas })) {
      host.connection = { ...login, ...host.connection };
    }
  }
  inheritCloseSessionTxn(args.target, inventory);
  return args;
}

/** Turns `closeSessionTxn` off on the target if the source is too old to have it, for the programs that skip discovery. */
export function inheritCloseSessionTxn(target: Record<string, unknown>, { source }: Inventory): void {
  if (hasReleaseTrait(source.version, "closeSessionTxn")) return;
  target["zooCfg"] = { [CLOSE_SESSION_TXN]: "false", ...(target["zooCfg"] as object | undefined) };
}
