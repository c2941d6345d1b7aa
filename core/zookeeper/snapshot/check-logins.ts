/** A move by snapshot ends with a test write, which has no login. A server that requires one would refuse it in the pause. */
import type { Complaint } from "../../engine/errors";
import type { EnsembleDesired } from "../desired";
import { settingOf } from "../live/complain-live";
import type { EnsembleFacts } from "../observe";

/** `AuthenticationHelper` reads both. The second came with 3.7. */
const KEYS = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

/** The source is checked too: it gets the test write of a rollback. */
export function checkLogins(
  source: EnsembleFacts,
  target: Pick<EnsembleDesired, "zooCfg" | "jvm">,
): Complaint[] {
  const check = (where: string, setting: (key: string) => string | undefined): Complaint[] =>
    KEYS.filter((key) => setting(key) === "true").map((key) => ({
      where,
      found: `${key}=true`,
      expected: "for a move by snapshot, servers that take a session without a login",
      next: "Use strategy live. Or take that setting out until the migration is finalized.",
    }));
  return [
    ...source.servers.flatMap(({ server, seen }) => check(server.name, (key) => seen?.config.get(key))),
    ...check("target", (key) => settingOf(target, key)),
  ];
}
