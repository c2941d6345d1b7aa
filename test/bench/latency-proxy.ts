/** Simulates a distant operator, with a loopback proxy that delays all SSH traffic. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import type { Arguments } from "../lab/arguments";

/** Routes the SSH connections of both ensembles through the proxies. @returns a function that closes the proxies */
export async function addSshLatency({ source, target }: Arguments, roundTripMs: number): Promise<() => void> {
  const proxies: Server[] = [];
  for (const host of Object.values({ ...source.hosts, ...target.hosts })) {
    const { host: address, port } = host.connection as { host: string; port: number };
    const proxy = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: address, port, noDelay: true });
      pipeWithDelay(near, far, roundTripMs / 2);
      pipeWithDelay(far, near, roundTripMs / 2);
    });
    // Give each proxy its own loopback address, because validation refuses two hosts with the same address.
    const own = `127.0.1.${proxies.push(proxy)}`;
    await once(proxy.listen(0, own), "listening");
    host.address = address;
    Object.assign(host.connection, { host: own, port: (proxy.address() as AddressInfo).port });
  }
  return () => proxies.forEach((proxy) => proxy.close());
}

function pipeWithDelay(from: Socket, to: Socket, ms: number): void {
  from.on("data", (chunk) => setTimeout(() => to.write(chunk), ms));
  from.on("error", () => undefined).on("close", () => setTimeout(() => to.destroy(), ms));
}
