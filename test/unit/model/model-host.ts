/**
 * A fake host of the {@link Cluster}. It knows each of our shell scripts by a piece of its text, and does to the cluster
 * what that script does to a host. Whether the scripts really do that is for the contract tests and the lab to show.
 */
import { CommandFailed } from "../../../core/engine/errors";
import type { RunResult } from "../../../core/transports/contract";
import { RENAMED_MYID } from "../../../core/zookeeper/disable";
import { NO_LOG } from "../../../core/zookeeper/files/file-name";
import { SRVR_3_4_14 } from "../transports/fourlw-recorded";
import { FakeHost, onHost } from "../runtime";
import { answering } from "../zookeeper/answering";
import { ensemble, existing } from "../zookeeper/samples";
import { hasData, hasLog, isDisabled, settle, zxidOf, type Cluster, type Machine } from "./cluster";
import { formatOwnAddress, formatServer } from "../sockets";

const DATA_DIRS = { source: existing.dataDir, target: ensemble().dataDir };
const CONFIG = "/etc/zoo.cfg";

type Script = (machine: Machine, args: readonly string[]) => string | false | undefined;
type Change = (machine: Machine, args: readonly string[]) => void;

/** Scripts that change the host, each with a piece of text that only it has. */
const CHANGES: Readonly<Record<string, Change>> = {
  'mv -f "$myid" "$renamed"'(machine) {
    machine.hasMyid = false;
    machine.data.noLog = "file";
  },
  'mv "$renamed" "$myid"'(machine, args) {
    machine.hasMyid = true;
    machine.data.noLog = args[4] ? "link" : undefined;
  },
  'await_port "$2"'(machine) {
    if (isDisabled(machine)) throw new CommandFailed(machine.name, "start", { code: 1, output: "disabled" });
    machine.runs = true;
  },
  '(eval "$2")': (machine) => (machine.runs = false),
  'else mv "$dir/version-2" "$dir/$backup"'(machine, [, , name = ""]) {
    if (name in machine.backups) retire(machine, name);
    else machine.backups[name] = machine.data;
    machine.data = { writes: [] };
  },
  'mv "$dir/$backup" "$dir/version-2"'(machine, [, , name = ""]) {
    const backup = machine.backups[name];
    if (!backup) return;
    retire(machine, name);
    machine.data = backup;
    delete machine.backups[name];
  },
  "say_failure close": (machine) => (machine.portClosed = true),
  "has nft && nft delete": (machine) => (machine.portClosed = false),
  ZKLG: (machine) => (machine.markedClosed = true),
  '[ ! -L "$2" ] || { rm'(machine, [, link]) {
    if (link && machine.data.noLog === "link") machine.data.noLog = undefined;
    machine.markedClosed = false;
  },
};

/** Scripts that only look. All others print nothing: there are no sockets of clients, and no supervisors to be seen. */
const LOOKS: Readonly<Record<string, Script>> = {
  "! is_disabled ||": ({ hasMyid, data }) => (!hasMyid || data.noLog === "file") && "yes",
  '[ ! -L "$1" ] || echo yes': ({ data }) => data.noLog === "link" && "yes",
  "then echo closed": ({ portClosed }) => portClosed && "closed",
  "|| echo backup": ({ backups }, [, , name = ""]) => name in backups && "backup",
  "echo empty": (machine, [, , name = ""]) =>
    name in machine.backups && !hasData(machine) ? "empty" : "no backup, or files",
  '-printf "%s %f': ({ data }) =>
    [
      ...(data.snapshot === undefined ? [] : [`1 snapshot.${data.snapshot.toString(16)}`]),
      ...(hasLog(data) ? [`1 log.${((data.snapshot ?? 0) + 1).toString(16)}`] : []),
    ].join("\n"),
};

/** A folder that is replaced is kept only if it has a log. */
function retire({ data, backups }: Machine, name: string): void {
  if (hasLog(data)) backups[`${name}.${Object.keys(backups).length}`] = data;
}

export class ModelHost extends FakeHost {
  constructor(
    private readonly cluster: Cluster,
    readonly machine: Machine,
  ) {
    super(machine.name, addressOf(machine.side, machine.name.slice(-1)));
    this.dial = async () => this.fourLetterWords();
    this.answer = (text, args) => {
      const find = <One>(scripts: Record<string, One>) =>
        Object.entries(scripts).find(([piece]) => text.includes(piece))?.[1];
      const change = find(CHANGES);
      if (!change)
        return (machine.runs && formatServer(text, args, CONFIG)) || find(LOOKS)?.(machine, args) || "";
      change(machine, args);
      settle(cluster);
      return "";
    };
  }

  override async run([program, , path = ""]: readonly string[] = []): Promise<RunResult> {
    if (program !== "test") throw new Error(`${program} is not modelled`);
    const { data } = this.machine;
    const name = path.slice(path.lastIndexOf("/") + 1);
    const files = [data.noLog && NO_LOG, hasData(this.machine) && `snapshot.${data.snapshot?.toString(16)}`];
    const exists = files.includes(name) || (name.startsWith("log.") && hasLog(data));
    return { code: exists ? 0 : 1, stdout: "", stderr: "" };
  }

  override async readFile(path: string): Promise<Buffer | undefined> {
    const { name, side, hasMyid, markedClosed, journal } = this.machine;
    const members = [1, 2, 3].map((id) => `server.${id}=${addressOf(side, id)}:2888:3888`);
    if (path.endsWith("/journal.jsonl")) return Buffer.from(journal);
    if (path.endsWith("/fib_trie")) return formatOwnAddress(this.address);
    if (onHost(path) === CONFIG) return Buffer.from([`dataDir=${DATA_DIRS[side]}`, ...members].join("\n"));
    if (path.endsWith(`/${hasMyid ? "myid" : RENAMED_MYID}`)) return Buffer.from(name.slice(-1));
    return markedClosed && path.endsWith("-is-closed") ? Buffer.from("ZKLG") : undefined;
  }

  override async append(_path: string, content: string): Promise<void> {
    this.machine.journal += content;
  }

  private fourLetterWords() {
    const { name, side, runs, data } = this.machine;
    const leader = this.cluster.leaders[side];
    if (!runs || leader === undefined) return answering(runs ? "no quorum" : "stopped");
    const mode = leader === name ? "leader" : "follower";
    const srvr = SRVR_3_4_14.replace("standalone", mode)
      .replace(/Zxid: \w+/, `Zxid: 0x${zxidOf(data).toString(16)}`)
      .replace(/version: 3.4.14/, `version: ${side === "source" ? "3.4.14" : "3.7.1"}`);
    return answering(mode, undefined, { srvr, "srvr\n": srvr });
  }
}

function addressOf(side: Machine["side"], id: number | string): string {
  return `10.0.0.${side === "source" ? 1 : 2}${id}`;
}
