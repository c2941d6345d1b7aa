/**
 * Notices the first Ctrl-C. Providers run in their own process groups, so they get no signal. The engine calls their
 * `Cancel` method instead, which Pulumi's dynamic provider answers without telling anybody.
 *
 * The SDK keeps its gRPC server private, and starts it before it loads this package. The call is therefore observed one
 * layer below, where only Node's `stream` event and the method's path in Pulumi's provider.proto are relied on.
 */
import type { EventEmitter } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http2";

const CANCEL_PATH = "/pulumirpc.ResourceProvider/Cancel";

/** Calls `onCancel` whenever an HTTP/2 server in this process receives a `Cancel` call, which is still answered as usual. */
export function watchForEngineCancel(onCancel: () => void): void {
  const prototype = Object.getPrototypeOf(createServer()) as EventEmitter;
  const emit = Reflect.get(prototype, "emit");
  prototype.emit = function (this: EventEmitter, event: string | symbol, ...args: unknown[]) {
    if (event === "stream" && (args[1] as IncomingHttpHeaders)[":path"] === CANCEL_PATH) onCancel();
    return emit.call(this, event, ...args);
  };
}
