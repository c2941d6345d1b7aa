/** A fake host on which a meta server runs that has loaded its file. */
import { formatSockets } from "../sockets";
import type { FakeHost } from "../runtime";

export const CONFIG_PATH = "/pegasus/config.ini";

/** Call it once the host has its other answers. */
export function runMeta(host: FakeHost, hostsList: string): void {
  const { answer } = host;
  host.files.set(CONFIG_PATH, Buffer.from(`[zookeeper]\nhosts_list = ${hostsList}\n`));
  host.answer = (text, ...more) =>
    text.includes("CLK_TCK")
      ? "older"
      : (formatSockets(text, { listener: 7 }) ?? answer?.(text, ...more) ?? "");
}
