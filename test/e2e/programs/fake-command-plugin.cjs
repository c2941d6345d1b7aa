/**
 * A fake of `pulumi-resource-command`, whose Go module not every module proxy serves. It runs the `create` and `delete` of
 * local commands with sh, and those of remote commands with ssh, which finds its key in the operator's ~/.ssh/config. Like the
 * real plugin, it runs `create` again for an update, and replaces a command whose `triggers` have changed.
 */
const { execFileSync } = require("node:child_process");
const { isDeepStrictEqual } = require("node:util");
const { provider, runtime } = require("@pulumi/pulumi");

function runCommand(text, { connection, environment, stdin }) {
  const options = { encoding: "utf8", input: stdin, env: { ...process.env, ...environment } };
  if (!connection) return execFileSync("sh", ["-c", text], options);
  return execFileSync("ssh", [`root@${runtime.unwrapRpcSecret(connection).host}`, text], options);
}

function runCreate(inputs) {
  return { ...inputs, stdout: inputs.create ? runCommand(inputs.create, inputs).trimEnd() : "" };
}

/** The real plugin's schema makes `connection` a secret even while it is unknown, and a saved plan compares that too. */
function markSecrets({ connection, ...inputs }) {
  if (connection === undefined) return inputs;
  const value = runtime.unwrapRpcSecret(connection);
  return { ...inputs, connection: { [runtime.specialSigKey]: runtime.specialSecretSig, value } };
}

function diffInputs({ stdout: _stdout, ...olds }, news) {
  const replaces = isDeepStrictEqual(olds.triggers, news.triggers) ? [] : ["triggers"];
  return { changes: !isDeepStrictEqual(olds, news), replaces };
}

void provider.main(
  {
    version: "1.2.1",
    check: async (_urn, _olds, inputs) => ({ inputs: markSecrets(inputs) }),
    diff: async (_id, _urn, olds, news) => diffInputs(olds, news),
    create: async (urn, inputs) => ({ id: urn.split("::").at(-1), outs: runCreate(inputs) }),
    update: async (_id, _urn, _olds, news) => ({ outs: runCreate(news) }),
    delete: async (_id, _urn, state) => void (state.delete && runCommand(state.delete, state)),
  },
  process.argv.slice(2),
);
