/**
 * Watches a run from outside, and checks what must hold at every moment.
 *
 * - Split brain: consumers or their writers are connected to servers of both ensembles at once. A server that does not
 *   serve closes the connections that it accepts. So if we see a connection twice in a row, the server serves it.
 *   A connection that sshd forwards does not count: it is our own, for example to test that a server can be reached.
 * - Half written: a configuration file has a text that is not one of the intended texts.
 */
import type { Observation } from "./finding";
import { clientsOf, serversOf, type Side, type Subject } from "./subject";
import type { End } from "../lab/connections";

const EVERY_MS = 100;
const NO_FILE = Buffer.from("no such file").toString("base64");

export class Watch {
  private readonly findings = new Map<string, Observation>();
  private readonly texts = new Map<string, Set<string>>();
  private timer: NodeJS.Timeout | undefined;
  /** The connections at the previous poll, if both ensembles had connections. */
  private suspects: readonly End[] = [];
  private learning = true;

  constructor(private readonly subject: Subject) {}

  start(): void {
    this.suspects = [];
    this.timer ??= setInterval(() => this.observe(), EVERY_MS);
  }

  /** Call this while the explorer itself is a client. */
  stop(): void {
    clearInterval(this.timer);
    this.timer = undefined;
  }

  /** Ends the baseline, whose uninterrupted runs wrote the intended texts. From now on, any other text is a finding. */
  learned(): void {
    this.learning = false;
  }

  /** Files that had more texts than intended during the baseline. */
  unmeantTexts(): string[] {
    const { intendedTexts } = this.subject;
    return [...this.texts]
      .filter(([, texts]) => texts.size > intendedTexts)
      .map(([file, texts]) => {
        const shown = [...texts].map((text) => Buffer.from(text, "base64").toString()).join("\n--\n");
        return `${file}: ${texts.size} texts were seen, expected ${intendedTexts}:\n${shown}`;
      });
  }

  /** What was found since the last call. */
  take(): Observation[] {
    const findings = [...this.findings.values()];
    this.findings.clear();
    return findings;
  }

  /** Polls once. After {@link start}, a timer calls this. */
  observe(): void {
    this.lookAtConnections();
    for (const { host, path } of this.subject.configs) {
      const text = this.subject.lab.host(host).peek(path)?.toString("base64") ?? NO_FILE;
      const known = this.texts.get(`${host}:${path}`) ?? new Set();
      this.texts.set(`${host}:${path}`, known);
      if (this.learning) known.add(text);
      else if (!known.has(text)) {
        const shown = Buffer.from(text, "base64").toString();
        this.note({ kind: "half written", what: `${host}:${path} had an unintended text:\n${shown}` });
      }
    }
  }

  private lookAtConnections(): void {
    const source = this.clientsOn("source");
    const target = this.clientsOn("target");
    const [onSource, onTarget] = [this.seenBefore(source), this.seenBefore(target)];
    if (onSource !== "" && onTarget !== "") {
      const what = `${onSource} served by the source while ${onTarget} by the target`;
      this.note({ kind: "split brain", what });
    }
    this.suspects = source.length > 0 && target.length > 0 ? this.notForwarded([...source, ...target]) : [];
  }

  private clientsOn(side: Side): End[] {
    return serversOf(this.subject.lab, side).flatMap((server) => clientsOf(this.subject, server));
  }

  /** Lists the addresses of the connections that were already suspects at the previous poll. */
  private seenBefore(ends: readonly End[]): string {
    const seen = ends.filter((end) => isAmong(this.suspects, end));
    return [...new Set(seen.map(({ address }) => address))].sort().join(", ");
  }

  private notForwarded(ends: readonly End[]): End[] {
    const { lab, clients } = this.subject;
    const hosts = lab.specs.filter(({ address }) => clients.includes(address));
    const forwarded = hosts.flatMap(({ name }) => lab.host(name).heldBySshd());
    return ends.filter((end) => !isAmong(forwarded, end));
  }

  private note(observation: Observation): void {
    this.findings.set(`${observation.kind} ${observation.what}`, observation);
  }
}

function isAmong(ends: readonly End[], { address, port }: End): boolean {
  return ends.some((end) => end.address === address && end.port === port);
}
