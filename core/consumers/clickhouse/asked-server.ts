/** The ClickHouse server that is queried. Plans and journals hold only the name of its password. */
import { readFileSync } from "node:fs";
import { Refusal } from "../../engine/errors";
import type { Work } from "../../zookeeper/define-step";
import type { World } from "../../transports/contract";
import type { TlsOptions } from "../../transports/http";
import { localPath } from "../../transports/local-path";
import type { ClickHouseArgs } from "./args";
import type { ClickHouseServer } from "./query";

export interface LoginArgs {
  /** HTTP or HTTPS port. */
  readonly port: number;
  readonly user: string;
  /** Name of the password among the world's secrets. */
  readonly secret: string;
}

export function loginArgs({ name, query: { port, https, user } }: ClickHouseArgs): LoginArgs {
  return { port: port ?? (https ? 8443 : 8123), user, secret: `${name}/password` };
}

type Https = Pick<ClickHouseArgs["query"], "caFile" | "serverName" | "insecureSkipVerify">;

/** The settings for HTTPS go with the password. So no journal can have it sent without them. */
export function secretsOf(desired: ClickHouseArgs): Record<string, string | undefined> {
  const { password, https, caFile, serverName, insecureSkipVerify } = desired.query;
  const { secret } = loginArgs(desired);
  const settings: Https = { caFile, serverName, insecureSkipVerify };
  return { [secret]: password, [httpsOf(secret)]: https ? JSON.stringify(settings) : undefined };
}

/** @param host its short name */
export function serverOf({ step, world, args }: Work<LoginArgs>, host = step.host): ClickHouseServer {
  return serverOn(world, host, args);
}

/** @throws Refusal if `query.caFile` cannot be read */
export function serverOn(world: World, host: string, { port, user, secret }: LoginArgs): ClickHouseServer {
  const https = world.secret(httpsOf(secret));
  const tls = https === undefined ? undefined : tlsOf(JSON.parse(https) as Https);
  return { host: world.host(host), port, user, password: world.secret(secret), tls };
}

function httpsOf(secret: string): string {
  return `${secret}/https`;
}

function tlsOf({ caFile, ...others }: Https): TlsOptions {
  if (caFile === undefined) return others;
  try {
    return { ...others, ca: readFileSync(localPath(caFile), "utf8") };
  } catch (error) {
    const found = `${localPath(caFile)}, which cannot be read (${(error as NodeJS.ErrnoException).code})`;
    const expected = "a PEM file on the machine that runs Pulumi";
    throw new Refusal([{ where: "query.caFile", found, expected, fix: "Correct the path." }]);
  }
}
