/** The reasons why a real sudo refuses a command. Each error contains the sudoers line that fixes the problem. */
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import type { Host } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { pollUntil } from "../lab/wait";
import { execInlineScript } from "./inline-script";
import { captureRejection } from "./rejection";
import { PLAIN_USER, PLAIN_USER_PASSWORD, startSshd, type Sshd } from "./sshd";

async function withSudoHost<T>(
  sudoers: string,
  sudoPassword: string | undefined,
  action: (host: Host, directory: string) => Promise<T>,
): Promise<T> {
  const sshd = await startSshd([], sudoers);
  const connection = { ...sshd.connection, user: PLAIN_USER, sudoPassword };
  const host = await openHost("zk1", { connection, sudo: true });
  try {
    return await action(host, sshd.directory);
  } finally {
    await host.close();
    await sshd.stop();
  }
}

function withSudoersRules<T>(sudoers: string, action: (whoAmI: Promise<string>) => Promise<T>): Promise<T> {
  return withSudoHost(sudoers, undefined, (host) =>
    action(execInlineScript(host, "id -un", [], { accept: "any" }).then(({ stdout }) => stdout)),
  );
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
  expect(message).toContain(`zk1: ${found}. Commands run through`);
  expect(message).toContain(next);
});

test("the sudoers line in SECURITY.md is sufficient", async () => {
  const [, line = ""] = /^```\n\w+ (ALL=.*)\n```$/m.exec(readFileSync("SECURITY.md", "utf8")) ?? [];
  await expect(withSudoersRules(`${PLAIN_USER} ${line}\n`, (whoAmI) => whoAmI)).resolves.toBe("root\n");
});

test.each([
  ["NOPASSWD: ", undefined],
  ["", PLAIN_USER_PASSWORD],
])("with the tag %j, root runs a user's command outside the login's home", (tag, password) =>
  withSudoHost(`ops ALL=(root) ${tag}ALL\n`, password, async (host) => {
    expect((await host.userCommand("pwd -P")).stdout).toBe("/\n");
  }),
);

describe.each([
  ["log_output", undefined],
  ["log_output, log_input, use_pty", PLAIN_USER_PASSWORD],
])("with Defaults %s", (defaults, password) => {
  const sudoers = `Defaults ${defaults}, iolog_dir=/root/sudo-io\nops ALL=(root) ${password ? "" : "NOPASSWD: "}ALL\n`;

  // The loss depends on timing, so each kind is read several times.
  test("every kind of output arrives completely", () =>
    withSudoHost(sudoers, password, async (host, directory) => {
      const [path, content] = [`${directory}/file`, randomBytes(166_246).toString("hex")];
      await host.writeFile(path, content);
      for (let round = 0; round < 8; round++) {
        const outputs = await Promise.all([
          host.readStream(path).then(async (stream) => (await stream.toArray()).join("")),
          host.readFile(path).then(String),
          host.readRange(path, { start: 0, length: content.length }).then(String),
          host.run(["cat"], { stdin: content }).then(({ stdout }) => stdout),
          host.run(["sh", "-c", `cat ${path}; exit 3`], { accept: [3] }).then(({ stdout }) => stdout),
          host.userCommand(`cat ${path}`).then(({ stdout }) => stdout),
        ]);
        expect(outputs.map(({ length }) => length)).toEqual(outputs.map(() => content.length));
      }
      expect(existsSync(`${directory}/home/sudo-io`)).toBe(true);
    }));

  test("a write that fails early reports its cause", () =>
    withSudoHost(sudoers, password, async (host, directory) => {
      await expect(host.writeFile(directory, Buffer.alloc(8 << 20))).rejects.toThrow("is a directory");
    }));
});

test("output without its end is an error", async () => {
  const sshd = await startSshd(['ForceCommand sh -c "$SSH_ORIGINAL_COMMAND" | stdbuf -o0 tr -d "\\002"']);
  const host = await openHost("zk1", { connection: sshd.connection });
  try {
    await expect(host.run(["cat", "/etc/passwd"])).rejects.toMatchObject({
      code: "command-output-incomplete",
    });
  } finally {
    await host.close();
    await sshd.stop();
  }
});

describe("with a password", () => {
  test.each([
    ["asks for it", "Defaults timestamp_timeout=0\nops ALL=(root) /usr/bin/sh, /bin/sh\n"],
    ["does not ask", "ops ALL=(root) NOPASSWD: /usr/bin/sh, /bin/sh\n"],
  ])("programs get exactly their own input if sudo %s", (_, sudoers) =>
    withSudoHost(sudoers, PLAIN_USER_PASSWORD, async (host, directory) => {
      const echoed = await execInlineScript(host, "id -un; cat", [], { stdin: "input" });
      expect(echoed).toEqual({ code: 0, stdout: "root\ninput", stderr: "" });
      await expect(host.userCommand("id -un")).resolves.toMatchObject({ stdout: "root\n" });
      await host.writeFile(`${directory}/file`, "first\n");
      await host.append(`${directory}/file`, "second\n");
      const chunks = await (await host.readStream(`${directory}/file`)).toArray();
      expect(chunks.join("")).toBe("first\nsecond\n");
    }),
  );

  test("a login shell that traces its commands is not taken for sudo's prompt", async () => {
    const sshd = await startSshd(
      ['ForceCommand dash -xc "$SSH_ORIGINAL_COMMAND"'],
      "ops ALL=(root) NOPASSWD: ALL\n",
    );
    const connection = { ...sshd.connection, user: PLAIN_USER, sudoPassword: PLAIN_USER_PASSWORD };
    const host = await openHost("zk1", { connection, sudo: true });
    try {
      await expect(execInlineScript(host, "cat", [], { stdin: "input" })).resolves.toMatchObject({
        stdout: "input",
      });
    } finally {
      await host.close();
      await sshd.stop();
    }
  });

  test("a wrong password is tried only once, however many commands wait", () =>
    withSudoHost(
      "Defaults logfile=/root/sudo.log\nops ALL=(root) ALL\n",
      "wrong horse",
      async (host, directory) => {
        const errors = await Promise.all([1, 2, 3].map(() => captureRejection(host.run(["true"]))));
        for (const error of errors) expect(error).toMatchObject({ code: "sudo-password-rejected" });
        expect(errors[0]?.message).not.toContain("horse");
        const log = `${directory}/home/sudo.log`;
        await pollUntil(
          "sudo's log",
          async () => (existsSync(log) && readFileSync(log).length > 0 ? undefined : "empty"),
          20_000,
        );
        expect(readFileSync(log, "utf8").match(/incorrect password attempts?/g)).toEqual([
          "incorrect password attempt",
        ]);
      },
    ));

  describe("on several hosts", () => {
    const ASKS = "Defaults timestamp_timeout=0, logfile=/root/sudo.log\nops ALL=(root) ALL\n";
    let servers: Sshd[] = [];
    afterEach(() => Promise.all(servers.map((sshd) => sshd.stop())));

    /** Runs a command on all hosts at once, as a resource does. @returns `ok` or the error of each */
    function runOnAll(sudoPassword: string): Promise<string[]> {
      return Promise.all(
        servers.map(async (sshd, index) => {
          const connection = { ...sshd.connection, user: PLAIN_USER, sudoPassword };
          const host = await openHost(`zk${index + 1}`, { connection, sudo: true });
          return host
            .run(["true"])
            .then(() => "ok", String)
            .finally(() => host.close());
        }),
      );
    }

    test("a wrong password is tried on one, also if a later resource connects again, and the others name that host", async () => {
      servers = await Promise.all(
        [ASKS, ASKS, ASKS, "ops ALL=(root) NOPASSWD: ALL\n"].map((sudoers) => startSshd([], sudoers)),
      );
      const [rejection = "", ...others] = await runOnAll("wrong on all");
      expect(rejection).toMatch(/zk[123]: sudo rejects the password.*\[sudo-password-rejected\]/s);
      expect(others).toEqual([rejection, rejection, "ok"]);
      expect(await runOnAll("wrong on all")).toEqual([rejection, rejection, rejection, "ok"]);

      const readLogs = () =>
        servers
          .map(({ directory }) => `${directory}/home/sudo.log`)
          .map((log) => (existsSync(log) ? readFileSync(log, "utf8") : ""));
      await pollUntil(
        "sudo's logs",
        async () => (readLogs().filter(Boolean).length === 3 ? undefined : "empty"),
        20_000,
      );
      expect(
        readLogs()
          .join()
          .match(/\d+ incorrect password attempts?/g),
      ).toEqual(["1 incorrect password attempt"]);
    });

    test("the right password works on all", async () => {
      servers = await Promise.all([ASKS, ASKS, ASKS].map((sudoers) => startSshd([], sudoers)));
      expect(await runOnAll(PLAIN_USER_PASSWORD)).toEqual(["ok", "ok", "ok"]);
    });
  });

  test("a command that sudoers does not allow is reported as such", () =>
    withSudoHost("ops ALL=(root) /usr/bin/id\n", PLAIN_USER_PASSWORD, async (host) => {
      await expect(host.run(["true"])).rejects.toMatchObject({ code: "sudo-not-allowed" });
    }));
});
