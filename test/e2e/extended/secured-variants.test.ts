/** The secured round trips that the release gate leaves out. DIGEST-MD5 on 3.9 is in secured-edge-cases.test.ts. */
import { testSecuredRoundTrip } from "../harness/secured-round-trip";

describe("DIGEST-MD5", () => testSecuredRoundTrip("digest"));
describe("TLS to 3.9, which has different defaults", () => testSecuredRoundTrip("tls", "3.9.4"));
