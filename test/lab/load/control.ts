/**
 * The control protocol of the load generator: a one-line command gets a one-line reply (`ok …` or `error …`).
 *
 * The load listens on the lab's bridge, so that every host of the lab can send commands, like a consumer's own pause
 * and resume commands. On the hosts, the commands are `writers pause`, `writers resume` and `writers repoint CONNECT`
 * (see their /usr/local/bin).
 */
import { createServer, connect, type Server } from "node:net";
import { createInterface } from "node:readline";
import { BRIDGE_ADDRESS } from "../layout";

export const CONTROL_PORT = 7711;
const REPLY_TIMEOUT_MS = 60_000;

export type CommandHandler = (command: string, argument: string) => Promise<string>;

export function listenForLoadCommands(handle: CommandHandler): Promise<Server> {
  const server = createServer((socket) => {
    socket.on("error", () => socket.destroy());
    createInterface({ input: socket }).on("line", (line) => {
      const [command = "", argument = ""] = line.trim().split(/\s+/, 2);
      handle(command, argument).then(
        (reply) => socket.end(`ok ${reply}\n`),
        (error: Error) => socket.end(`error ${error.message}\n`),
      );
    });
  });
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen(CONTROL_PORT, BRIDGE_ADDRESS, () => resolve(server));
  });
}

/**
 * Sends a command to the running load.
 * @throws Error if the load generator rejects the command or is not running
 */
export function sendLoadCommand(command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let answer = "";
    const socket = connect({ host: BRIDGE_ADDRESS, port: CONTROL_PORT, timeout: REPLY_TIMEOUT_MS }, () =>
      socket.write(`${command}\n`),
    );
    socket.setEncoding("utf8");
    socket.on("data", (text: string) => (answer += text));
    socket.on("timeout", () => socket.destroy(new Error(`no answer within ${REPLY_TIMEOUT_MS} ms`)));
    socket.on("error", reject);
    socket.on("close", () => {
      if (answer.startsWith("ok ")) resolve(answer.slice(3).trim());
      else reject(new Error(answer.replace(/^error /, "").trim() || "the load ended without an answer"));
    });
  });
}
