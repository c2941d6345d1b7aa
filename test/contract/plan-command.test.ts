/** Runs `pulumi-zookeeper plan` as a process. */
import { join } from "node:path";
import { runAndCapture } from "../lab/shell";

test("a file in place of the reports directory is explained without a stack trace", async () => {
  const cli = [process.execPath, "--import", "tsx", join(__dirname, "../../cli/pulumi-zookeeper.ts")];
  expect(await runAndCapture([...cli, "plan", "--reports", __filename])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^.*: found no plan, .*\n$/),
  });
});
