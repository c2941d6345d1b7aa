/** Migrates and rolls back an ensemble with Kerberos, and one with TLS. */
import { testSecuredRoundTrip } from "../harness/secured-round-trip";

describe.each(["kerberos", "tls"] as const)("%s", (security) => testSecuredRoundTrip(security));
