/**
 * One process of a resident program, a Python program that keeps running on a host (`../resident.ts`). It runs on an SSH channel,
 * and answers each line with one line.
 */
import type { ResidentProcess } from "../resident-pool";
import { Coprocess } from "./coprocess";

const REQUEST_TIMEOUT_MS = 30_000;

export class SshResidentProcess extends Coprocess implements ResidentProcess {
  /** A process that has been prepared for a cutover must outlast the wait for it, which ends after ten minutes. */
  protected override readonly lifeSeconds = 900;
  protected override readonly maxReuseAgeMs = 840_000;

  send(line: string): Promise<string> {
    let received = Buffer.alloc(0);
    const parseAnswer = (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      return received.includes("\n") ? received.toString("utf8", 0, received.length - 1) : undefined;
    };
    return this.sendRequest(Buffer.from(`${line}\n`), parseAnswer, REQUEST_TIMEOUT_MS);
  }
}
