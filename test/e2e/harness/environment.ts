/**
 * Jest's environment for end-to-end tests. When a test or a hook fails, it keeps the hosts' logs and journals at once:
 * the next hook may restore the lab, or take it down. A test also fails if ClickHouse has crashed during it.
 */
import { basename } from "node:path";
import { inspect } from "node:util";
import { TestEnvironment } from "jest-environment-node";
import { newCrashes } from "../../lab/clickhouse-log";
import { keepEvidence } from "../../lab/evidence";
import { clearGround, readRecord } from "../../lab/ground";

/** What we use of the events of jest-circus. */
interface Event {
  readonly name: string;
  readonly error?: { readonly stack?: string };
  readonly test?: { readonly name: string; readonly errors: unknown[] };
  readonly hook?: { readonly type: string };
}

/** `error` is an exception or a rejection that nobody has caught. */
const FAILURES = ["test_fn_failure", "hook_failure", "error"];

export default class LabEnvironment extends TestEnvironment {
  private readonly file: string;

  constructor(...[config, context]: ConstructorParameters<typeof TestEnvironment>) {
    super(config, context);
    this.file = basename(context.testPath).replace(/\..*/, "");
  }

  handleTestEvent({ name, error, test, hook }: Event): void {
    if (![...FAILURES, "test_fn_success"].includes(name) || !isOurLab()) return;
    const crashes = test && newCrashes();
    if (crashes) test.errors.push(crashes);
    if (FAILURES.includes(name)) this.keep({ name, error, test, hook });
    else if (crashes) this.keep({ name, error: crashes, test });
  }

  private keep({ error, test, hook }: Event): void {
    const what = `${this.file}: ${test?.name ?? hook?.type ?? "uncaught error"}`;
    process.stderr.write(`Failed: ${what}. ${keepEvidence(what, error?.stack ?? inspect(error))}\n`);
  }

  /** A file whose `beforeAll` has failed has no lab object that it could take down. */
  override async teardown(): Promise<void> {
    if (isOurLab()) await clearGround();
    await super.teardown();
  }
}

function isOurLab(): boolean {
  return readRecord()?.bootedBy === process.pid;
}
