/** Tests the advice for the failures of Pulumi's CLI. The CLI is a fake that prints the messages of version 3.206. */
import { queryPulumi } from "../../../cli/query-pulumi";
import { runPulumi } from "../../../core/configuration/run-pulumi";

jest.mock("../../../core/configuration/run-pulumi");

test.each([
  [
    "passphrase must be set with PULUMI_CONFIG_PASSPHRASE or PULUMI_CONFIG_PASSPHRASE_FILE environment variables",
    "so export it as PULUMI_CONFIG_PASSPHRASE",
  ],
  ["incorrect passphrase", "Export the stack's own passphrase"],
  ["PULUMI_ACCESS_TOKEN must be set for login during non-interactive CLI sessions", "Run pulumi login"],
  ["no stack selected; please use `pulumi stack select` to choose one", "Name the stack with --stack"],
  ["no stack named 'prod' found", "Name one that pulumi stack ls lists"],
  ["dial tcp 192.0.2.1:443: i/o timeout", "Correct that, and run the same command again"],
])("%s", (cause, advice) => {
  jest
    .mocked(runPulumi)
    .mockReturnValue({ status: 255, stderr: `error: ${cause}\n` } as ReturnType<typeof runPulumi>);
  for (const text of [cause, advice]) expect(() => queryPulumi(["stack", "export"], undefined)).toThrow(text);
});
