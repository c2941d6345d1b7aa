/** Recognizes a Kafka broker among the clients of an ensemble, for `init`. */
import { posix } from "node:path";
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { Host } from "../../host/contract";
import { ANY_PORT, holdsServerPort, type Program } from "../../host/programs";
import type { RecognizedConsumer } from "../driver";
import { discoverServiceCommands } from "../generic/service-commands";
import { MAIN_CLASS } from "./args";
import { readBroker, readBrokerPorts } from "./broker";

/** A broker's command line is `java … kafka.Kafka server.properties [--override key=value]…`. */
export async function recognizeBroker(program: Program, host: Host): Promise<RecognizedConsumer | undefined> {
  const { name, args, pid, user } = program;
  if (name !== MAIN_CLASS) return undefined;
  const [file, ...overrides] = args.slice(args.indexOf(MAIN_CLASS) + 1);
  if (file === undefined) return undefined;
  // If the command line has the connect string, editing the file would not repoint the broker.
  if (overrides.some((arg) => arg.includes("zookeeper.connect="))) return undefined;

  const { stdout: workingDirectory } = await host.run(["readlink", `/proc/${pid}/cwd`], { onlyReads: true });
  const configPath = posix.resolve(workingDirectory.trim(), file);
  // Any user can copy a broker's command line, so the process must also listen on the broker's port. If that port cannot be read
  // from the file, any listening port counts.
  const ports = assumeIfUnknown(await ask(readBrokerPorts(host, configPath, overrides)), [ANY_PORT]);
  if (!holdsServerPort(program, ports)) return undefined;

  const { commands, questions } = await discoverServiceCommands(host, program, "a broker");
  const broker = assumeIfUnknown(await ask(readBroker(host, configPath)), undefined);
  return {
    hostsKey: "hosts",
    cluster: { id: broker?.chroot },
    args: { kind: "kafka", configPath, runAs: user, ...commands },
    questions,
  };
}
