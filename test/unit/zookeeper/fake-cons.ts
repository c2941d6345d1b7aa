/** Fake answers of a server to `cons`. */

/** @param sessions the address and port of each session's connection */
export function formatConsResponse(sessions: Readonly<Record<number, string>>): string {
  const lines = Object.entries(sessions).map(
    ([id, peer]) =>
      ` /${peer}[1](queued=0,recved=9,sent=9,sid=0x${Number(id).toString(16)},lop=PING,to=10000)`,
  );
  return [...lines, " /127.0.0.1:50000[0](queued=0,recved=1,sent=0)", "", ""].join("\n");
}

export const CONS_DENIED = "cons is not executed because it is not in the whitelist.\n";
