/** Reads a stack's state or configuration through the Pulumi CLI. */
import { readProjectName } from "../core/configuration/project";
import { runPulumiAsync } from "../core/configuration/run-pulumi";
import { selectProjectKeys } from "../core/configuration/stack-keys";
import { runActivity } from "../core/engine/activity";
import { MigrationError } from "../core/engine/errors";
import { mapValues } from "../core/engine/json";

const NO_SUCH_STACK = /no stack named/;

/** The way out of each of Pulumi's common failures, by the text that its CLI prints. */
const FIXES: readonly { readonly cause: RegExp; readonly fix: string }[] = [
  {
    cause: /incorrect passphrase/,
    fix: "Export the stack's own passphrase as PULUMI_CONFIG_PASSPHRASE in this terminal.",
  },
  {
    cause: /passphrase must be set/,
    fix: "This command cannot ask for the stack's passphrase, so export it as PULUMI_CONFIG_PASSPHRASE in this terminal.",
  },
  {
    cause: /PULUMI_ACCESS_TOKEN must be set/,
    fix: "Run pulumi login with the backend that holds the stack.",
  },
  { cause: /no stack selected/, fix: "Name the stack with --stack. pulumi stack ls lists them." },
  {
    cause: NO_SUCH_STACK,
    fix: "Name one that pulumi stack ls lists. If yours is missing there, run pulumi login with its backend.",
  },
];

/**
 * @param stack the stack's name; defaults to the selected stack
 * @returns the command's standard output
 * @throws MigrationError if the CLI is missing or fails
 */
export async function queryPulumi(command: readonly string[], stack: string | undefined): Promise<string> {
  const args = stack === undefined ? command : [...command, "--stack", stack];
  const { status, stdout, stderr } = await runInstalledPulumi(args);
  if (status === 0) return stdout;
  // Outside a project, Pulumi advises to create one, or to qualify the stack's name. Neither helps here, so its message
  // is replaced.
  if (/no project file found|pass the fully qualified name/i.test(stderr))
    throw new MigrationError(
      "pulumi-project-missing",
      `${process.cwd()}: this directory is not in a Pulumi project. Run the command in the directory that has the ` +
        "migration's Pulumi.yaml.",
    );
  const fix =
    FIXES.find(({ cause }) => cause.test(stderr))?.fix ?? "Correct that, and run the same command again.";
  throw new StackUnreadable(
    `pulumi ${args.join(" ")}: ${stderr.trim()}\nThe stack cannot be read. ${fix}`,
    NO_SUCH_STACK.test(stderr),
  );
}

class StackUnreadable extends MigrationError {
  /** @param isMissing whether the backend has no stack of that name */
  constructor(
    text: string,
    readonly isMissing: boolean,
  ) {
    super("stack-export-failed", text);
  }
}

/**
 * Returns the stack's state with its secrets encrypted, which needs no passphrase.
 * @returns undefined if the backend has no such stack
 * @throws MigrationError as {@link queryPulumi}
 */
export async function exportStackIfExists(stack: string): Promise<string | undefined> {
  try {
    return await queryPulumi(["stack", "export", "--non-interactive"], stack);
  } catch (error) {
    if (error instanceof StackUnreadable && error.isMissing) return undefined;
    throw error;
  }
}

/**
 * Returns the project's own keys in the stack's decrypted configuration, without the project's name. Maps and lists are JSON.
 * @throws MigrationError as {@link queryPulumi}
 */
export async function queryConfiguration(stack: string | undefined): Promise<Record<string, string>> {
  const json = await queryPulumi(["config", "--json", "--show-secrets"], stack);
  const entries = JSON.parse(json) as Record<string, { readonly value: string }>;
  return selectProjectKeys(
    mapValues(entries, ({ value }) => value),
    readProjectName() ?? "",
  );
}

/** @throws MigrationError if the CLI is missing, or would have to ask for a login */
export async function requirePulumiLogin(): Promise<void> {
  const { status, stderr } = await runInstalledPulumi(["whoami", "--non-interactive"]);
  if (status === 0) return;
  const reason = /PULUMI_ACCESS_TOKEN must be set/.test(stderr)
    ? ""
    : ` (${stderr.trim().replace(/^error: /, "")})`;
  throw new MigrationError(
    "pulumi-login-missing",
    `Pulumi is not logged in to a backend that can hold the stack${reason}. Run pulumi login with your team's backend, and then ` +
      "the same command again. To keep the state in your home directory, run:\n  pulumi login 'file://~?metadata=skip'",
  );
}

async function runInstalledPulumi(args: readonly string[]) {
  const result = await runActivity("asking Pulumi's backend", () => runPulumiAsync(args));
  if (!result.error) return result;
  throw new MigrationError(
    "pulumi-cli-missing",
    `pulumi: ${result.error.message}. Install the Pulumi CLI, and run this in the project's directory.`,
  );
}
