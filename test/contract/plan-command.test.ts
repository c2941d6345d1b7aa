/** Runs `pulumi-zookeeper plan` as a process. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runAndCapture } from "../lab/shell";

const cli = [process.execPath, "--import", "tsx", join(__dirname, "../../cli/pulumi-zookeeper.ts")];

test("a file in place of the reports directory is explained without a stack trace", async () => {
  expect(await runAndCapture([...cli, "plan", "--reports", __filename])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^.*: found no plan, .*\n$/),
  });
});

test.each([
  ["a truncated plan", "{"],
  ["a plan that Pulumi has saved", '{ "resourcePlans": {} }'],
])("%s is explained without a stack trace", async (_, content) => {
  const directory = mkdtempSync(join(tmpdir(), "reports-"));
  writeFileSync(join(directory, "plan-1.json"), content);
  const result = await runAndCapture([...cli, "plan", "--reports", directory]);
  rmSync(directory, { recursive: true });
  expect(result).toMatchObject({ code: 1, stderr: expect.stringMatching(/^.*plan-1.json: found .*\n$/) });
});
