/**
 * Turns the failure of a query into advice for the operator, such as a wrong password or port. Pure.
 */
import { HostUnreachable, type MigrationError } from "../../engine/errors";
import { DialFailed, formatEndpoint } from "../../host/contract";
import { TlsFailed } from "../../host/http";
import type { HealthProblem } from "./health";
import { formatIdentifier, QueryFailed, type ClickHouseServer } from "./query";

/** Why a server could not be queried, and how to fix that. */
export interface QueryProblem extends HealthProblem {
  /** Whether the problem may resolve itself, for example because the server is still starting. */
  readonly mayResolveItself: boolean;
}

export function explainQueryFailure(error: MigrationError, server: ClickHouseServer): QueryProblem {
  const { port, user } = server;
  if (error instanceof QueryFailed) {
    const fix = error.is("UNKNOWN_USER", "WRONG_PASSWORD", "REQUIRED_PASSWORD", "AUTHENTICATION_FAILED")
      ? "Correct query.user, and set query.password. In a project from init, set the password with `pulumi config set --secret clickhousePassword`."
      : `Run GRANT SELECT ON system.* TO ${formatIdentifier(user)}; GRANT SHOW ON *.* TO ${formatIdentifier(user)}; or name another query.user.`;
    return {
      code: "clickhouse-user-refused",
      found: `ClickHouse refused the user ${user}: ${error.reason}`,
      fix,
      mayResolveItself: false,
    };
  }
  if (error instanceof TlsFailed) {
    const fix =
      "Correct query.caFile and query.serverName. If this port speaks plain HTTP, take out query.https.";
    return {
      code: "clickhouse-https-failed",
      found: `there is no HTTPS connection to port ${port}: ${error.reason}`,
      fix,
      mayResolveItself: false,
    };
  }
  if (error instanceof DialFailed && error.kind === "refused") {
    const fix =
      "If ClickHouse runs, set the host's address to its listen_host, add that address as a listen_host, or correct query.port, its port for HTTP. " +
      "Otherwise start it. If it is gone for good, run SYSTEM DROP REPLICA with " +
      "its name on another replica, and take its host out of the consumer's hosts.";
    return {
      code: "clickhouse-not-listening",
      found: `nothing listens at ${formatEndpoint(server)}`,
      fix,
      mayResolveItself: true,
    };
  }
  if (error instanceof HostUnreachable) {
    const https = error instanceof DialFailed ? "" : " If this port speaks HTTPS, set query.https.";
    return { code: error.code, found: error.reason, fix: `${error.fix}${https}`, mayResolveItself: false };
  }
  return {
    code: "clickhouse-answer-unexpected",
    found: error.text,
    fix: "Check that query.port of the ClickHouse consumer is the server's HTTP port, and that query.user may read the system tables. Then run the same command again.",
    mayResolveItself: false,
  };
}
