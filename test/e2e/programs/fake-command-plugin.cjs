/**
 * A fake of `pulumi-resource-command`, whose source is in no package registry. It runs the `create` and `delete` of local
 * commands with sh, and those of remote commands with ssh, which finds its key in the operator's ~/.ssh/config.
 */
const { execFileSync } = require("node:child_process");
const { provider, runtime } = require("@pulumi/pulumi");

function runCommand(text, { connection, environment }) {
  const options = { encoding: "utf8", env: { ...process.env, ...environment } };
  if (!connection) return execFileSync("sh", ["-c", text], options);
  return execFileSync("ssh", [`root@${runtime.unwrapRpcSecret(connection).host}`, text], options);
}

void provider.main(
  {
    version: "1.2.1",
    check: async (_urn, _olds, inputs) => ({ inputs }),
    create: async (urn, inputs) => ({
      id: urn.split("::").at(-1),
      outs: { ...inputs, stdout: runCommand(inputs.create, inputs).trimEnd() },
    }),
    delete: async (_id, _urn, state) => void (state.delete && runCommand(state.delete, state)),
  },
  process.argv.slice(2),
);
