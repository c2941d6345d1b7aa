/**
 * Elects the leader. Each meta creates an ephemeral znode `<lock>/dsn.meta.server.leader/LOCKNODE##########` with its
 * `host:port` as data. The smallest number leads. Any znode with a smaller number blocks, no matter who created it. So
 * if a LOCKNODE is copied as a persistent znode, the cluster never has a leader again. The real servers do the same.
 */
import type { Log } from "../server/log";
import type { MetaSession } from "./zookeeper";

const LOCK_ID = "dsn.meta.server.leader";

export class Election {
  private leaderName: string | undefined;

  constructor(
    private readonly session: MetaSession,
    private readonly lockRoot: string,
    private readonly self: string,
    private readonly log: Log,
  ) {}

  /** The leader's `host:port` as far as this meta knows it. */
  get leader(): string | undefined {
    return this.leaderName;
  }

  /**
   * Joins the lock queue and resolves once this meta's znode exists. `onLead` is called when that znode reaches the
   * front.
   */
  async enter(onLead: () => void): Promise<void> {
    const folder = `${this.lockRoot}/${LOCK_ID}`;
    await this.session.ensurePath(folder);
    await this.removeOwnStaleNodes(folder);
    const path = await this.session.createEphemeralSequential(`${folder}/LOCKNODE`, this.self);
    const mine = path.slice(path.lastIndexOf("/") + 1);
    this.log.info(
      "after_create_locknode()",
      `create seq/ephe node in dir(${folder}) ok, my_sequence_id(${sequence(mine)})`,
    );
    await this.observe(folder, mine, onLead);
  }

  private async observe(folder: string, mine: string, onLead: () => void): Promise<void> {
    const queue = await this.session.children(folder, () => {
      if (this.leaderName !== this.self) void this.observe(folder, mine, onLead);
    });
    const first = [...queue].sort((a, b) => sequence(a) - sequence(b))[0];
    if (this.leaderName === this.self || first === undefined) return;
    if (first === mine) {
      this.leaderName = this.self;
      onLead();
    } else {
      this.leaderName = await this.session.get(`${folder}/${first}`);
    }
  }

  /** A meta that was restarted removes the znode of its earlier session, and does not wait until that times out. */
  private async removeOwnStaleNodes(folder: string): Promise<void> {
    for (const name of await this.session.children(folder)) {
      if ((await this.session.get(`${folder}/${name}`)) === this.self)
        await this.session.remove(`${folder}/${name}`);
    }
  }
}

function sequence(name: string): number {
  return Number(name.slice(-10));
}
