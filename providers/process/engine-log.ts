/** Sends lines of progress to Pulumi's engine over gRPC, which shows them in the resource's own row of its display. */
import * as grpc from "@grpc/grpc-js";
import { toPrintable } from "../../core/engine/printable";
import type { ProgressLine } from "../../core/migration/session/progress";

interface EngineClient {
  log(request: unknown, callback: (error: Error | null) => void): void;
}

/** Returns the engine's address, such as `127.0.0.1:40123`. It is the first argument of the provider process. */
export function getEngineAddress(): string | undefined {
  const address = process.argv[2];
  return address !== undefined && /^[\w.-]+:\d+$/.test(address) ? address : undefined;
}

export interface EngineLog {
  write(line: ProgressLine): void;
  /** Resolves when the engine has received all lines. */
  flushed(): Promise<void>;
}

/** A fleet's steps end faster than Pulumi can show them. A status line that so many others would replace at once is left out. */
const MAX_BACKLOG = 20;

/** Without an engine, lines go to standard error. */
export function createEngineLog(address: string | undefined): EngineLog {
  if (address === undefined)
    return {
      write: ({ text }) => void process.stderr.write(`${toPrintable(text)}\n`),
      flushed: async () => undefined,
    };
  const { EngineClient } = require("@pulumi/pulumi/proto/engine_grpc_pb") as {
    EngineClient: new (address: string, credentials: grpc.ChannelCredentials) => EngineClient;
  };
  const client = new EngineClient(address, grpc.credentials.createInsecure());
  // One call at a time, because the engine handles parallel calls in any order.
  let lastCall = Promise.resolve();
  let waiting = 0;
  const send = async (line: ProgressLine) => {
    waiting--;
    if (line.isTransient && waiting >= MAX_BACKLOG) return;
    // Errors are ignored: the engine may be gone, and the run does not need its display.
    await new Promise((resolve) => client.log(toLogRequest(line), resolve));
  };
  return {
    write(line) {
      waiting++;
      lastCall = lastCall.then(() => send(line));
    },
    flushed: () => lastCall,
  };
}

function toLogRequest({ text, urn, isTransient = false }: ProgressLine): LogRequestMessage {
  const { LogRequest, LogSeverity } = require("@pulumi/pulumi/proto/engine_pb") as {
    LogRequest: new () => LogRequestMessage;
    LogSeverity: { INFO: number };
  };
  const request = new LogRequest();
  request.setSeverity(LogSeverity.INFO);
  request.setMessage(toPrintable(text));
  // An ephemeral line stays in the resource's row until the next line, and does not appear among the diagnostics.
  request.setEphemeral(isTransient);
  if (urn !== undefined) request.setUrn(urn);
  return request;
}

interface LogRequestMessage {
  setSeverity(severity: number): void;
  setMessage(message: string): void;
  setUrn(urn: string): void;
  setEphemeral(isTransient: boolean): void;
}
