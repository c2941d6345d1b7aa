/** The reasons why a real sudo refuses a command. Each error contains the sudoers line that fixes the problem. */
import { readFileSync } from "node:fs";
import { openHost } from "../../core/host/ssh";
import { execInlineScript } from "./inline-script";
import { captureRejection } from "./rejection";
import { PLAIN_USER, startSshd } from "./sshd";

async function withSudoersRules<T>(
  sudoers: string,
  action: (whoAmI: Promise<string>) => Promise<T>,
): Promise<T> {
  const sshd = await startSshd([], sudoers);
  const connection = { ...sshd.connection, user: PLAIN_USER };
  const host = await openHost("zk1", { connection, sudo: true });
  try {
    return await action(execInlineScript(host, "id -un", [], { accept: "any" }).then(({ stdout }) => stdout));
  } finally {
    await host.close();
    await sshd.stop();
  }
}

test.each([
  [
    "Defaults requiretty\nops ALL=(root) NOPASSWD: ALL\n",
    "sudo wants a terminal (requiretty)",
    "Defaults:ops !requiretty",
  ],
  ["ops ALL=(root) ALL\n", "sudo asks ops for a password", "ops ALL=(root) NOPASSWD: /usr/bin/sh, /bin/sh"],
  [
    "ops ALL=(root) NOPASSWD: /usr/bin/id\n",
    "sudo asks ops for a password",
    "NOPASSWD: /usr/bin/sh, /bin/sh",
  ],
])("%j: %s", async (sudoers, found, next) => {
  const { message } = await withSudoersRules(sudoers, captureRejection);
  expect(message).toContain(`zk1: found that ${found}; expected that ops may run`);
  expect(message).toContain(next);
});

test("the sudoers line in SECURITY.md is sufficient", async () => {
  const [, line = ""] = /^```\n\w+ (ALL=.*)\n```$/m.exec(readFileSync("SECURITY.md", "utf8")) ?? [];
  await expect(withSudoersRules(`${PLAIN_USER} ${line}\n`, (whoAmI) => whoAmI)).resolves.toBe("root\n");
});
