/**
 * Watches a run from outside, and checks what must hold at every moment.
 *
 * - Split brain: consumers or their writers are connected to servers of both ensembles at once. A server that does not
 *   serve closes the connections that it accepts. So if we see a connection twice in a row, the server serves it.
 *   A connection that sshd forwards does not count: it is our own, for example to test that a server can be reached.
 *   Nor does a connection to a frozen server, which keeps its sockets without answering, or one to the forwarding
 *   proxy, whose sockets have the server's port too.
 * - Half written: a configuration file has a text that is not one of the intended texts.
 */
import type { ChaosFinding } from "./finding";
import { listClientConnections, listSideServers, type Side, type Subject } from "./subject";
import type { LabSocketAddress } from "../lab/connections";
import { groupProcessesByNamespace, isProcessStopped } from "../lab/processes";

const POLL_INTERVAL_MS = 100;
const SERVER_PROCESS = /QuorumPeerMain/;
const NO_FILE = Buffer.from("no such file").toString("base64");

export class InvariantMonitor {
  private readonly findings = new Map<string, ChaosFinding>();
  private readonly texts = new Map<string, Set<string>>();
  private timer: NodeJS.Timeout | undefined;
  /** The connections at the previous poll, if both ensembles had connections. */
  private suspects: readonly LabSocketAddress[] = [];
  private learning = true;

  constructor(private readonly subject: Subject) {}

  start(): void {
    this.suspects = [];
    this.timer ??= setInterval(() => this.pollInvariants(), POLL_INTERVAL_MS);
  }

  /**
   * Stops polling. Call this before the explorer connects to ZooKeeper, or its connections would look like a split
   * brain.
   */
  stop(): void {
    clearInterval(this.timer);
    this.timer = undefined;
  }

  /** Ends the baseline, whose uninterrupted runs wrote the intended texts. From now on, any other text is a finding. */
  endBaseline(): void {
    this.learning = false;
  }

  /** Describes the configuration files that had more distinct contents during the baseline than expected. */
  findUnexpectedConfigContents(): string[] {
    const { intendedTexts } = this.subject;
    return [...this.texts]
      .filter(([, texts]) => texts.size > intendedTexts)
      .map(([file, texts]) => {
        const shown = [...texts].map((text) => Buffer.from(text, "base64").toString()).join("\n--\n");
        return `${file}: ${texts.size} texts were seen, expected ${intendedTexts}:\n${shown}`;
      });
  }

  /** Returns and clears the findings collected since the last call. */
  takeFindings(): ChaosFinding[] {
    const findings = [...this.findings.values()];
    this.findings.clear();
    return findings;
  }

  /** Polls once. After {@link start}, a timer calls this. */
  pollInvariants(): void {
    this.checkForSplitBrain();
    for (const { host, path } of this.subject.configs) {
      const text = this.subject.lab.host(host).readFile(path)?.toString("base64") ?? NO_FILE;
      const known = this.texts.get(`${host}:${path}`) ?? new Set();
      this.texts.set(`${host}:${path}`, known);
      if (this.learning) known.add(text);
      else if (!known.has(text)) {
        const shown = Buffer.from(text, "base64").toString();
        this.addFinding({ kind: "half written", what: `${host}:${path} had an unintended text:\n${shown}` });
      }
    }
  }

  private checkForSplitBrain(): void {
    let [source, target] = [this.listClients("source"), this.listClients("target")];
    // Listing the processes is slow, so frozen servers and proxies are looked for only when it matters.
    if (source.length > 0 && target.length > 0)
      [source, target] = [this.listServedClients("source"), this.listServedClients("target")];
    const [onSource, onTarget] = [this.formatClientsSeenTwice(source), this.formatClientsSeenTwice(target)];
    if (onSource !== "" && onTarget !== "") {
      const what = `${onSource} served by the source while ${onTarget} by the target`;
      this.addFinding({ kind: "split brain", what });
    }
    this.suspects =
      source.length > 0 && target.length > 0 ? this.excludeSshTunnels([...source, ...target]) : [];
  }

  private listClients(side: Side): LabSocketAddress[] {
    return listSideServers(this.subject.lab, side).flatMap((server) =>
      listClientConnections(this.subject, server),
    );
  }

  private listServedClients(side: Side): LabSocketAddress[] {
    const { lab } = this.subject;
    const running = groupProcessesByNamespace();
    return listSideServers(lab, side).flatMap((server) => {
      const host = lab.host(server.name);
      const processes = running.get(host.getPidNamespace() ?? "") ?? [];
      if (processes.some(({ pid, line }) => SERVER_PROCESS.test(line) && isProcessStopped(pid))) return [];
      const clients = listClientConnections(this.subject, server);
      if (clients.length === 0 || !processes.some(({ line }) => line.includes("forwarding-proxy.")))
        return clients;
      const accepted = host.listConnectionsHeldBy(SERVER_PROCESS).map(({ remote }) => remote);
      return clients.filter((client) => includesSocketAddress(accepted, client));
    });
  }

  /** Lists the addresses of the connections that were already suspects at the previous poll. */
  private formatClientsSeenTwice(ends: readonly LabSocketAddress[]): string {
    const seen = ends.filter((end) => includesSocketAddress(this.suspects, end));
    return [...new Set(seen.map(({ address }) => address))].sort().join(", ");
  }

  private excludeSshTunnels(ends: readonly LabSocketAddress[]): LabSocketAddress[] {
    const { lab, clients } = this.subject;
    const hosts = lab.specs.filter(({ address }) => clients.includes(address));
    const forwarded = hosts.flatMap(({ name }) => lab.host(name).listSshdLocalAddresses());
    return ends.filter((end) => !includesSocketAddress(forwarded, end));
  }

  private addFinding(observation: ChaosFinding): void {
    this.findings.set(`${observation.kind} ${observation.what}`, observation);
  }
}

function includesSocketAddress(
  ends: readonly LabSocketAddress[],
  { address, port }: LabSocketAddress,
): boolean {
  return ends.some((end) => end.address === address && end.port === port);
}
