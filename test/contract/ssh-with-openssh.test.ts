/** Runs the contract of `Host` again, with the system's OpenSSH client instead of ssh2. */
import { useOpenSshClient } from "./sshd";

useOpenSshClient();

describe.each([
  "append",
  "command",
  "connection-pool",
  "coprocess",
  "death",
  "dial",
  "files",
  "host-lock",
  "read-shell",
  "run",
  "scripts",
  "session-limit",
  "sudo",
])("ssh-%s", (name) => {
  jest.requireActual(`./ssh-${name}.test`);
});
