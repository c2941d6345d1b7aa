/** Tests the advice for the failures of Pulumi's CLI. The CLI is a fake that prints the messages of version 3.206. */
import { queryPulumi } from "../../../cli/query-pulumi";
import { runPulumiAsync } from "../../../core/configuration/run-pulumi";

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
])("%s", async (cause, advice) => {
  jest.mocked(runPulumiAsync).mockResolvedValue({ status: 255, stdout: "", stderr: `error: ${cause}\n` });
  for (const text of [cause, advice])
    await expect(queryPulumi(["stack", "export"], undefined)).rejects.toThrow(text);
});
