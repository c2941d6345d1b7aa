/**
 * Tests that our `Connection` type accepts a connection of @pulumi/command, so that a stack can use one object for
 * both.
 */
import type { remote } from "@pulumi/command/types/input";
import type { Unwrap } from "@pulumi/pulumi";
import type { Connection } from "../../../core/host/contract";

type CommandConnection = Unwrap<remote.ConnectionArgs>;
type FieldNames<T> = Required<{ [Name in keyof T]: true }>;

/** This compiles only if `Connection` has every field of @pulumi/command's connection. The type check is the test. */
const known: FieldNames<
  Omit<
    Connection,
    | "insecureIgnoreHostKey"
    | "privateKeyFile"
    | "sudoPassword"
    | "systemSsh"
    | "hostKeyAlias"
    | "revokedHostKey"
  >
> = {
  host: true,
  port: true,
  user: true,
  password: true,
  privateKey: true,
  privateKeyPassword: true,
  agentSocketPath: true,
  dialErrorLimit: true,
  perDialTimeout: true,
  hostKey: true,
  proxy: true,
} satisfies FieldNames<CommandConnection>;

const commandConnection: CommandConnection = {
  host: "10.0.0.1",
  port: 22,
  user: "root",
  proxy: { host: "jump" },
};

test("a connection of @pulumi/command is a valid Connection", () => {
  const ours: Connection = commandConnection;
  expect(Object.keys(ours).filter((name) => !(name in known))).toEqual([]);
});
