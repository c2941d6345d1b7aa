/**
 * Login methods that a real sshd offers only for system accounts. These tests use ssh2's own server instead. They
 * verify what we send and in which order, but not how an OpenSSH server reacts.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import os, { tmpdir } from "node:os";
import { join } from "node:path";
import { Server, type AuthContext } from "ssh2";
import { HostUnreachable } from "../../core/engine/errors";
import type { Connection } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { generateKeyPair, readPublicKey } from "./sshd";

const directory = mkdtempSync(join(tmpdir(), "ssh-login-"));
let server: Server;
let connection: Connection;
let decideAuth: (context: AuthContext) => boolean | "later";
let tried: string[];

beforeAll(async () => {
  generateKeyPair(join(directory, "host"));
  server = new Server({ hostKeys: [readFileSync(join(directory, "host"))] }, (client) => {
    client.on("error", () => {});
    client.on("authentication", (context) => {
      tried.push(context.method);
      const verdict = decideAuth(context);
      if (verdict === true) context.accept();
      else if (verdict === false) context.reject(["password", "keyboard-interactive", "publickey"]);
    });
    client.on("session", (accept) => {
      accept().on("exec", (acceptExec, _reject, { command }) => {
        const channel = acceptExec();
        const { stdout, stderr } = spawnSync("sh", ["-c", command]);
        channel.stderr.write(stderr);
        channel.write(stdout);
        channel.exit(0);
        channel.end();
      });
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  connection = {
    host: "127.0.0.1",
    port,
    hostKey: readPublicKey(join(directory, "host.pub")),
    dialErrorLimit: 1,
  };
});

beforeEach(() => {
  tried = [];
});

afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true, force: true });
});

async function tryLogin(change: Partial<Connection>): Promise<Error | undefined> {
  try {
    const host = await openHost("zk1", { connection: { ...connection, ...change } });
    await host.run(["true"]).finally(() => host.close());
    return undefined;
  } catch (error) {
    return error as Error;
  }
}

test("logs in with a password, without trying another method first", async () => {
  decideAuth = (context) => context.method === "password" && context.password === "s3cret";
  await expect(tryLogin({ password: "s3cret" })).resolves.toBeUndefined();
  expect(tried).toEqual(["password"]);
});

test("falls back to keyboard-interactive if the server does not accept the password method", async () => {
  decideAuth = (context) => {
    if (context.method !== "keyboard-interactive") return false;
    context.prompt([{ prompt: "Password: ", echo: false }], (answers) => {
      if (answers[0] === "s3cret") context.accept();
      else context.reject();
    });
    return "later";
  };
  await expect(tryLogin({ password: "s3cret" })).resolves.toBeUndefined();
  expect(tried).toEqual(["password", "keyboard-interactive"]);
});

test("tries the key before the password", async () => {
  generateKeyPair(join(directory, "user"));
  decideAuth = (context) => context.method === "password";
  const privateKey = readFileSync(join(directory, "user"), "utf8");
  await expect(tryLogin({ privateKey, password: "s3cret" })).resolves.toBeUndefined();
  expect(tried).toEqual(["publickey", "password"]);
});

test("a missing agent does not prevent a password login", async () => {
  decideAuth = (context) => context.method === "password";
  const agentSocketPath = join(directory, "no-agent");
  await expect(tryLogin({ agentSocketPath, password: "s3cret" })).resolves.toBeUndefined();
});

test("reports a missing agent if it was the only login method", async () => {
  decideAuth = () => false;
  const agentSocketPath = join(directory, "no-agent");
  const error = await tryLogin({ agentSocketPath });
  expect(error).toBeInstanceOf(HostUnreachable);
  expect(error?.message).toContain(`the SSH agent at ${agentSocketPath} failed`);
});

test("where the arguments name no key and no password, the operator's own keys are tried, and then the agent", async () => {
  const { SSH_AUTH_SOCK } = process.env;
  const home = jest.spyOn(os, "homedir").mockReturnValue(directory);
  mkdirSync(join(directory, ".ssh"));
  generateKeyPair(join(directory, ".ssh/id_rsa"), "locked");
  generateKeyPair(join(directory, ".ssh/id_ed25519"));
  try {
    delete process.env["SSH_AUTH_SOCK"];
    decideAuth = (context) => context.method === "publickey";
    await expect(tryLogin({})).resolves.toBeUndefined();
    expect(tried).toEqual(["publickey", "publickey"]);

    decideAuth = () => false;
    process.env["SSH_AUTH_SOCK"] = join(directory, "no-agent");
    expect((await tryLogin({}))?.message).toContain(`the SSH agent at ${directory}/no-agent failed`);
    const named = await tryLogin({ privateKeyFile: "~/.ssh/id_ed25519", password: "s3cret" });
    expect(named?.message).toContain("(tried ~/.ssh/id_ed25519, password, keyboard-interactive)");

    delete process.env["SSH_AUTH_SOCK"];
    const locked = await tryLogin({ privateKeyFile: "~/.ssh/id_rsa" });
    expect(locked?.message).toMatch(/connection.privateKeyFile: found text that cannot be read: Encrypted/);
    home.mockReturnValue("/nowhere");
    expect((await tryLogin({}))?.message).toContain("there is no login method: no key in ~/.ssh");
  } finally {
    home.mockRestore();
    if (SSH_AUTH_SOCK !== undefined) process.env["SSH_AUTH_SOCK"] = SSH_AUTH_SOCK;
  }
});

test("a wrong password appears in no message", async () => {
  decideAuth = () => false;
  const error = await tryLogin({ password: "s3cret" });
  expect(error?.message).toMatch(/refuses the login of root \(tried password, keyboard-interactive\)/);
  expect(error?.message).not.toContain("s3cret");
});

test("a wrong password is tried on one host, unless that takes only keys", async () => {
  decideAuth = (context) => {
    context.reject(["publickey"]);
    return "later";
  };
  await tryLogin({ password: "mistyped" });

  tried = [];
  decideAuth = () => false;
  // Logins to one server share a refusal anyway, so each host gets a port of its own.
  const tryOtherHost = async () => {
    await using listener = createServer((socket) => server.injectSocket(socket)).listen(0, "127.0.0.1");
    await once(listener, "listening");
    return await tryLogin({ password: "mistyped", port: (listener.address() as AddressInfo).port });
  };
  const errors = await Promise.all([1, 2, 3].map(tryOtherHost));
  expect(tried).toEqual(["password", "keyboard-interactive"]);
  expect(
    errors.filter((error) => error?.message.includes("not sent, because zk1 has rejected it")),
  ).toHaveLength(2);
});
