/** Fake answers about the clients of an ensemble: what their hosts' /proc says, and what a server's `cons` says. */
import { endOf } from "../sockets";

export interface FakeProcess {
  readonly pid: number;
  readonly command: string;
  /** @default "app" */
  readonly user?: string;
  /** Each as `["10.0.0.31:40000", "10.0.0.11:2181"]`: its own end, and the end that it has dialled. */
  readonly sockets: readonly (readonly [own: string, peer: string])[];
}

/** @returns what `programsConnectedTo` prints, or undefined if the script is another one */
export function formatProcesses(
  script: string,
  ports: readonly string[],
  processes: readonly FakeProcess[],
): string | undefined {
  if (!script.includes('echo "process=$pid $user"')) return undefined;
  return processes
    .flatMap(({ pid, command, user = "app", sockets }) => {
      const asked = sockets.filter(([, peer]) => ports.some((port) => peer.endsWith(`:${port}`)));
      const connections = asked.map(([own, peer]) => `connection=${pid} ${endOf(own)} ${endOf(peer)}`);
      return asked.length > 0 ? [...connections, `process=${pid} ${user}`, `arg=${pid} ${command}`] : [];
    })
    .join("\n");
}

/** @param sessions the address and port of each session's connection */
export function formatCons(sessions: Readonly<Record<number, string>>): string {
  const lines = Object.entries(sessions).map(
    ([id, peer]) =>
      ` /${peer}[1](queued=0,recved=9,sent=9,sid=0x${Number(id).toString(16)},lop=PING,to=10000)`,
  );
  return [...lines, " /127.0.0.1:50000[0](queued=0,recved=1,sent=0)", "", ""].join("\n");
}

export const CONS_DENIED = "cons is not executed because it is not in the whitelist.\n";
