/** Recognizes a Kafka broker among the clients of an ensemble, for `init`. */
import { posix } from "node:path";
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { Host } from "../../host/contract";
import { ANY_PORT, holdsServerPort, type Program } from "../../host/programs";
import type { RecognizedConsumer } from "../driver";
import { discoverServiceCommands } from "../generic/service-commands";
import { MAIN_CLASS } from "./args";
import { parseCommandLine, readBroker, readBrokerPorts } from "./broker";

export function explainOmittedBroker(program: Program): string | undefined {
  if (program.name !== MAIN_CLASS) return undefined;
  if (!parseCommandLine(program).overrides.some((override) => override.startsWith("zookeeper.connect=")))
    return undefined;
  return "it runs with --override zookeeper.connect, so an edit of its file would not repoint it";
}

export async function recognizeBroker(program: Program, host: Host): Promise<RecognizedConsumer | undefined> {
  const { name, pid, user } = program;
  if (name !== MAIN_CLASS) return undefined;
  const { file, overrides } = parseCommandLine(program);
  if (file === undefined || explainOmittedBroker(program) !== undefined) return undefined;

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
