/** Tells ClickHouse among the clients of an ensemble. */
import { ifKnown } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { look } from "../../host/look";
import type { Program } from "../../host/programs";
import { commandsOf, supervisorOf } from "../../zookeeper/discovery/supervisor";
import type { Recognized } from "../driver";
import { identifyCluster } from "./identify-cluster";

/** `clickhouse-server`, or `clickhouse server`. `clickhouse-keeper-client` and `clickhouse-backup` are other clients. */
export function isClickHouse({ name, args }: Program): boolean {
  return name === "clickhouse-server" || (name === "clickhouse" && args[1]?.replace(/^--/, "") === "server");
}

export async function recognize(program: Program, host: Host): Promise<Recognized | undefined> {
  if (!isClickHouse(program)) return undefined;
  const [supervisor, found] = await Promise.all([
    supervisorOf(host, program.pid).then(ifKnown),
    look(host, SERVICE),
  ]);
  const [service] = found("service");
  const by = (start: string) => ({ restart: `${start} restart`, stop: `${start} stop` });
  const commands = supervisor
    ? commandsOf(supervisor)
    : service === "unit"
      ? UNIT
      : service && by(INIT_SCRIPT);
  const isHttps = !program.listens.includes(8123) && program.listens.includes(8443);
  const server = isHttps ? { port: 8443, tls: { insecureSkipVerify: true } } : { port: 8123 };
  return {
    hostsKey: "hosts",
    cluster: await identifyCluster({ host, user: "default", ...server }, program.pid),
    args: {
      kind: "clickhouse",
      ...(commands && { restart: commands.restart, stop: commands.stop }),
      ...(isHttps && { query: { https: true } }),
    },
    questions: {
      ...(!commands && {
        restart: "the command that restarts ClickHouse on its own host",
        stop: "the command that stops ClickHouse on its own host",
      }),
      ...(!isHttps &&
        !program.listens.includes(8123) && { "query.port": "the port of ClickHouse's HTTP interface" }),
    },
  };
}

const UNIT = commandsOf({ kind: "systemd", unit: "clickhouse-server", restarts: true });
const INIT_SCRIPT = "/etc/init.d/clickhouse-server";

/** A unit may start the server through a script, and then does not know its process. */
const SERVICE = `
if [ -d /run/systemd/system ] && systemctl -q is-active clickhouse-server; then echo service=unit
elif [ -x ${INIT_SCRIPT} ]; then echo service=script
fi`;
