import { join } from "node:path";
import { defineScript } from "../script";

/**
 * The address at which we query a server that is still replicating. A firewall rule keeps clients away from such a server, and
 * must let us through. Our connections come from sshd, so their source address is that of any local client. The rule therefore
 * admits this one destination: a loopback address that no client is configured with. `scripts/guard.sh` keeps the host's other
 * users away from it.
 *
 * We also use it on a host that forwards its client port to the other ensemble, because this address is not forwarded.
 */
export const RESERVED_ADDRESS = "127.80.90.75";

const SCRIPTS = join(__dirname, "scripts");

/** Admits the user who has called sudo to the reserved address. It changes nothing unless a server of the host is closed. */
export const admitLoginScript = defineScript(SCRIPTS, "admit-login.sh").returning(() => undefined);
