/** A move by snapshot ends with a test write, which has no login. A server that requires one would refuse it in the pause. */
import type { Problem } from "../../engine/errors";
import type { EnsembleArgs } from "../args";
import { settingOf } from "../config-files";
import { entriesOf, type EnsembleFacts } from "../observe";

/** `AuthenticationHelper` reads both. The second came with 3.7. */
const KEYS = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

/** The source is checked too: it gets the test write of a rollback. */
export function checkLogins(source: EnsembleFacts, target: Pick<EnsembleArgs, "zooCfg" | "jvm">): Problem[] {
  const check = (where: string, setting: (key: string) => string | undefined): Problem[] =>
    KEYS.filter((key) => setting(key) === "true").map((key) => ({
      code: "snapshot-needs-login",
      where,
      found: `${key}=true`,
      expected: "for a move by snapshot, servers that take a session without a login",
      fix: "Use strategy live. Or take that setting out until the migration is finalized.",
    }));
  return [
    ...source.servers.flatMap(({ server, seen }) => check(server.name, (key) => entriesOf(seen).get(key))),
    ...check("target", (key) => settingOf(target, key)),
  ];
}
