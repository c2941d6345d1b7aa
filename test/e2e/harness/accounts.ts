/** A precondition of the tests of ownership and permissions. */
import { MigrationError } from "../../../core/engine/errors";
import { HAS_SINGLE_ID } from "../../lab/user-namespace";

/** @throws MigrationError if all accounts on the hosts are root */
export function requireSeparateAccounts(): void {
  if (!HAS_SINGLE_ID) return;
  throw new MigrationError(
    "lab-needs-accounts",
    "This test needs separate accounts on the hosts, but the lab's user namespace has a single id. Install the package uidmap and list your user in /etc/subuid and /etc/subgid, or run the test as root.",
  );
}
