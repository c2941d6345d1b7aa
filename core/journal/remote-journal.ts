/**
 * Stores the journal on the hosts: every host of the migration has the same lines.
 *
 * An append counts when a majority of the hosts has synced it. So a reader that reaches a majority sees every entry,
 * and the journal works while some hosts are down. A line that was cut off by a power failure does not parse, and
 * counts as not written. Every append begins with a newline, so that it does not continue such a line.
 *
 * A writer that was killed may have reached only a few hosts. Its last entries are then seen only while one of these
 * hosts answers. So before a reader acts on entries, it writes them to a majority: then all later readers see them too.
 * It also writes to each host what that host has missed while it was down. This matters when an ensemble is removed:
 * only its own hosts are read then, and they might show an old state. Lines that may be forged are not copied
 * (`copy-policy.ts`).
 */
import { MigrationError } from "../engine/errors";
import type { Entry, JournalStore } from "../engine/journal";
import { readEntry } from "../engine/read-entry";
import type { Host } from "../host/contract";
import { ping } from "../host/reachable";
import type { IsTrusted, Line } from "./copied";
import { mayBeCopied, TRUSTS_NO_PLAN } from "./copied";
import { folderOf } from "./folder";
import { isQuorum } from "./quorum";

export class RemoteJournal implements JournalStore {
  private readonly folder: string;
  private readonly file: string;

  /** @param sourceHosts how many of the hosts belong to the source, see `quorum.ts` */
  constructor(
    migration: string,
    private readonly hosts: readonly Host[],
    private readonly sourceHosts = hosts.length,
  ) {
    this.folder = folderOf(migration);
    this.file = `${this.folder}/journal.jsonl`;
  }

  async append(entries: readonly Entry[]): Promise<void> {
    const lines = entries.map((entry) => JSON.stringify(entry));
    await this.onMajority("write", (host) => this.appendTo(host, lines));
  }

  private async appendTo(host: Host, lines: readonly string[]): Promise<void> {
    await host.append(this.file, lines.map((line) => `\n${line}\n`).join(""));
  }

  async read(): Promise<readonly Entry[]> {
    return parseJournals(await this.texts(), this.folder);
  }

  /**
   * Reads the entries, and the lines that each host lacks. Every host that answers is listed, even if it has all lines.
   */
  async readCounted(
    isTrusted: IsTrusted = TRUSTS_NO_PLAN,
  ): Promise<{ readonly entries: readonly Entry[]; readonly missed: MissedLines }> {
    const copies = await this.texts();
    const held = copies.map((text) => (text === undefined ? undefined : new Set(text.split("\n"))));
    const lines = linesOf(copies).flatMap((text): Line[] => {
      const entry = readEntry(text, this.folder);
      const holders = held.map((own) => own?.has(text) === true);
      return entry ? [{ text, entry, counts: isQuorum(holders, this.sourceHosts) }] : [];
    });
    const copied = lines
      .filter(({ text }) => held.some((own) => own?.has(text) === false))
      .filter((line) => mayBeCopied(line, lines, isTrusted))
      .map(({ text }) => text);
    const missed = this.hosts.flatMap(({ name }, index) => {
      const own = held[index];
      return own ? [[name, copied.filter((text) => !own.has(text))] as const] : [];
    });
    return { entries: lines.map(({ entry }) => entry), missed: new Map(missed) };
  }

  /** Writes the missing lines to each host. @throws MigrationError when it cannot write to a majority of the hosts */
  async spread(missed: MissedLines): Promise<void> {
    await this.onMajority("write", async (host) => {
      const lines = missed.get(host.name);
      if (!lines)
        throw new MigrationError(
          "journal-host-silent",
          `${host.name}: did not answer when the journal was read`,
        );
      // A host that has all lines only has to answer.
      if (lines.length > 0) await this.appendTo(host, lines);
      else await host.exec(ping, {});
    });
  }

  /** The journal's text on each host, in the order of the hosts; undefined for a host that does not answer. */
  private async texts(): Promise<(string | undefined)[]> {
    return this.onMajority("read", async (host) => {
      const file = await host.readFile(this.file);
      return file?.toString("utf8") ?? "";
    });
  }

  /** @returns the result on each host, in the order of the hosts; undefined for a host where it has failed */
  private async onMajority<T>(what: string, act: (host: Host) => Promise<T>): Promise<(T | undefined)[]> {
    const settled = await Promise.allSettled(this.hosts.map(act));
    if (
      isQuorum(
        settled.map((one) => one.status === "fulfilled"),
        this.sourceHosts,
      )
    ) {
      return settled.map((one) => (one.status === "fulfilled" ? one.value : undefined));
    }
    const reasons = settled.flatMap((one) =>
      one.status === "rejected" ? [(one.reason as Error).message] : [],
    );
    throw new MigrationError(
      "journal-without-majority",
      `cannot ${what} the journal on a majority of ${this.hosts.map((host) => host.name).join(", ")}: ` +
        `${reasons.join("; ")}. Bring the hosts back and run the same command again.`,
    );
  }
}

/** The lines that each host lacks, by host name. */
type MissedLines = ReadonlyMap<string, readonly string[]>;

/** Reads the entries from the copies of several hosts, each entry once. */
export function parseJournals(texts: readonly (string | undefined)[], folder: string): Entry[] {
  return linesOf(texts).flatMap((line) => readEntry(line, folder) ?? []);
}

/**
 * Two entries are the same only if the whole line is the same. Their number is not enough: a killed writer may have
 * left an entry on a few hosts, and the next writer has used the same number on the others.
 */
function linesOf(texts: readonly (string | undefined)[]): string[] {
  return [...new Set(texts.flatMap((text) => text?.split("\n") ?? []))];
}
