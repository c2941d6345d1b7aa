/** Helpers for tests of labs that use SASL or TLS. */
import { createDirectDialler } from "../../../core/host/direct";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import type { Lab } from "../../lab/lab";
import { filterByRole, ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import { ZK_SECURE_PORT, type Security } from "../../lab/security";
import type { Witness, WitnessReport } from "./real-clients";

export function getLabSecurity(lab: Lab): Security {
  if (!lab.inventory.security) throw new Error("the lab is not secured");
  return lab.inventory.security;
}

/** Builds the connect string for the given ensembles, with the TLS port if the lab uses TLS. */
export function buildSecuredConnectString(lab: Lab, ...sides: readonly ("old" | "new")[]): string {
  const port = getLabSecurity(lab).kind === "tls" ? ZK_SECURE_PORT : ZK_CLIENT_PORT;
  return sides
    .flatMap((side) => filterByRole(lab.specs, `${side}-zookeeper`).map(({ name }) => `${name}:${port}`))
    .join();
}

/**
 * Expects that the client still writes in its first session with its own identity, and has lost no acknowledged write.
 */
export async function expectAuthenticatedSessionIntact(lab: Lab, client: Witness): Promise<void> {
  const { faults, identity } = await client.sendCommand<WitnessReport & { identity: string }>("report");
  expect({ faults, identity }).toEqual({
    faults: [],
    identity: getLabSecurity(lab).kind === "tls" ? "'x509,'CN=app" : "'sasl,'app",
  });
}

/** Tries to read the znodes of `Login.java` without authenticating, and returns the error message. */
export async function getUnauthenticatedReadError({ address }: HostSpec): Promise<string> {
  try {
    const client = await connectZooKeeper({ host: createDirectDialler(address), port: ZK_CLIENT_PORT });
    await client.getChildren("/private").finally(() => client.close());
    return "it may";
  } catch (error) {
    return (error as Error).message;
  }
}
