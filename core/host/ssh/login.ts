/**
 * Turns a `Connection` into ssh2's configuration, and checks it before anything is sent.
 *
 * All problems that need no network are collected here, so that the user can correct the arguments of ten hosts at
 * once. No message contains a part of a key.
 */
import type { ConnectConfig } from "ssh2";
import type { Problem } from "../../engine/errors";
import type { Connection } from "../contract";
import { resolveLocalPath } from "../local-path";
import { findAgentSocket, findPrivateKeyDefect, listAuthMethods, tryReadKeyFile } from "./auth-methods";
import { listHostKeyAlgorithms } from "./host-key";
import { checkHostKeyArgument } from "./host-key-errors";

/** All problems about a connection and its jump hosts; `where` is for example `hosts.zk1.connection`. */
export function checkConnection(connection: Connection, where: string): Problem[] {
  const problems = [...checkHostKeyArgument(connection, where), ...checkCredentials(connection, where)];
  if (connection.proxy) problems.push(...checkConnection(connection.proxy, `${where}.proxy`));
  return problems;
}

/**
 * ssh2's configuration, without the socket, the check of the host key and the order of the login methods.
 * @param deadAfterMs a host that does not answer for this long counts as dead
 */
export function buildLoginConfig(connection: Connection, deadAfterMs: number): ConnectConfig {
  return {
    host: connection.host,
    port: connection.port ?? 22,
    username: connection.user ?? "root",
    password: connection.password,
    agent: findAgentSocket(connection),
    tryKeyboard: connection.password !== undefined,
    readyTimeout: (connection.perDialTimeout ?? 15) * 1000,
    // ssh2 closes the connection one interval after the third unanswered probe: four intervals in all.
    keepaliveInterval: Math.ceil(deadAfterMs / 4),
    keepaliveCountMax: 3,
    algorithms: {
      serverHostKey: listHostKeyAlgorithms(connection.hostKey),
      // The first cipher that both sides have is used. AES-GCM is the fastest: it needs no separate MAC.
      cipher: [
        "aes128-gcm@openssh.com",
        "aes256-gcm@openssh.com",
        "chacha20-poly1305@openssh.com",
        "aes128-ctr",
        "aes192-ctr",
        "aes256-ctr",
      ],
      compress: ["none"],
    },
  };
}

function checkCredentials(connection: Connection, where: string): Problem[] {
  const { privateKey, privateKeyFile, privateKeyPassword } = connection;
  if (privateKey !== undefined) return checkKeyText(privateKey, privateKeyPassword, where);
  if (privateKeyFile !== undefined) return checkKeyFile(privateKeyFile, connection, where);
  // OpenSSH has more methods, such as GSSAPI and hardware keys.
  if (listAuthMethods(connection).length > 0 || connection.systemSsh) return [];
  return [
    {
      code: "ssh-no-login-method",
      where,
      message:
        "there is no login method: no key in ~/.ssh opens without a passphrase, and no SSH agent runs.",
      fix: "Run `eval $(ssh-agent) && ssh-add`, or set privateKeyFile, privateKey or password.",
    },
  ];
}

function checkKeyText(key: string, passphrase: string | undefined, where: string): Problem[] {
  const defect = findPrivateKeyDefect(key, passphrase);
  if (defect === undefined) return [];
  return [
    {
      code: "private-key-invalid",
      where: `${where}.privateKey`,
      found: defect,
      expected: "the text of a private key in PEM or OpenSSH form (not a path)",
      fix: "Set the key's text, and privateKeyPassword if it has one.",
    },
  ];
}

function findKeyFileDefect(file: string, connection: Connection): string | undefined {
  const key = tryReadKeyFile(file);
  if (key === undefined) return `no file ${resolveLocalPath(file)} that can be read`;
  // Accept a key that ssh2 cannot open if an agent may hold it unlocked, or if OpenSSH may be able to use it.
  const hasAlternative = findAgentSocket(connection) !== undefined || connection.systemSsh !== undefined;
  if (hasAlternative && connection.privateKeyPassword === undefined) return undefined;
  return findPrivateKeyDefect(key, connection.privateKeyPassword);
}

function checkKeyFile(file: string, connection: Connection, where: string): Problem[] {
  const defect = findKeyFileDefect(file, connection);
  if (defect === undefined) return [];
  return [
    {
      code: "private-key-file-invalid",
      where: `${where}.privateKeyFile`,
      found: defect,
      expected: "the file of a private key on the machine that runs Pulumi",
      fix: "Correct the path, set privateKeyPassword if the key has one, or add the key to an SSH agent: `ssh-add FILE`.",
    },
  ];
}
