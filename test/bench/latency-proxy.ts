/** Simulates a distant operator, with a loopback proxy that delays all SSH traffic. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { isMap } from "../../core/arguments/schema-lookup";

export interface DelayedLink {
  /** Change it only while no connection is open, because data could otherwise overtake earlier data. */
  roundTripMs: number;
  close(): void;
}

interface HostSettings {
  address?: string;
  readonly connection: { host: string; port?: number };
}

/** Routes every SSH connection in the arguments or the stack configuration through a proxy, by editing them. */
export async function addSshLatency(settings: object, roundTripMs: number): Promise<DelayedLink> {
  const proxies = new Map<string, Server>();
  const link = { roundTripMs, close: () => proxies.forEach((proxy) => proxy.close()) };
  for (const host of new Set(listHosts(settings))) {
    const { host: address, port = 22 } = host.connection;
    let proxy = proxies.get(address);
    if (!proxy) {
      proxy = createServer({ noDelay: true }, (near) => {
        const far = connect({ host: address, port, noDelay: true });
        pipeWithDelay(near, far, link);
        pipeWithDelay(far, near, link);
      });
      // Give each proxy its own loopback address, because validation refuses two hosts with the same address.
      await once(proxy.listen(0, `127.0.1.${proxies.set(address, proxy).size}`), "listening");
    }
    const listening = proxy.address() as AddressInfo;
    host.address = address;
    Object.assign(host.connection, { host: listening.address, port: listening.port });
  }
  return link;
}

function listHosts(value: unknown): HostSettings[] {
  if (isMap(value) && isMap(value["connection"])) return [value as unknown as HostSettings];
  return typeof value === "object" && value !== null ? Object.values(value).flatMap(listHosts) : [];
}

function pipeWithDelay(from: Socket, to: Socket, link: DelayedLink): void {
  // Even a timeout of 0 would add a millisecond.
  const delay = (action: () => void) =>
    link.roundTripMs > 0 ? setTimeout(action, link.roundTripMs / 2) : action();
  from.on("data", (chunk) => delay(() => to.write(chunk)));
  from.on("error", () => undefined).on("close", () => delay(() => to.destroy()));
}
