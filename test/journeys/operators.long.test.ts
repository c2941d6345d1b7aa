/** Two operators, and one who disappears: the lock, a CLI killed alone, `pulumi cancel`, and ^C once and twice. */
import { commandLineOf, sessionMembers, startTime } from "../../lab/processes";
import { until } from "../../lab/wait";
import { ended } from "./harness/expect";
import { useStage } from "./harness/stage";
import { labArguments } from "../../lab/arguments";
import { migrationSchema } from "../../core/run/migration/schema";
import { moveData } from "../../core/run/migration/migration";

const stage = useStage({ scenario: "clickhouse-single" });
/** Enough for four runs of the CLI on a busy machine. */
const TIMEOUT_MS = 900_000;
const PATIENT = { timeoutMs: 400_000 };

/** A provider checks once a second whether its engine is still there. */
const PROVIDER_GONE_WITHIN_MS = 20_000;

/** While this file exists, no old server stops. So the move waits there, however long it takes to end its provider. */
const HOLD = "/root/hold";
const onOld = (argv: string[]) => Promise.all(stage.old.map(({ name }) => stage.lab.host(name).exec(argv)));

test(
  "killed alone, cancelled, interrupted: refused while it runs, gone on with afterwards",
  async () => {
    stage.configure((config) => {
      const source = config["source"] as { stop: string };
      source.stop = `while [ -e ${HOLD} ]; do sleep 0.05; done; ${source.stop}`;
    });
    await onOld(["touch", HOLD]);
    const up = stage.pulumi.start(["up", "--yes", "--skip-preview"], PATIENT);
    await up.printed(/make sure that it still leads/);
    const held = moveData(migrationSchema.parse(labArguments(stage.lab.inventory)), "source", {
      say: () => undefined,
    });
    await expect(held).rejects.toThrow(
      /^zk-\w+\d: another run is in progress: \S+@\S+, pid \d+, since \d{4}-\d\d-\d\dT[\d:.]+Z\. Nothing was changed\. Wait for it to end, or stop it: its lock is released when its process ends\.$/,
    );

    const provider = providersOf(up.pid);
    expect(provider.length).toBeGreaterThan(0);
    up.killCli();
    await until(
      "the provider ends with its CLI",
      async () => provider.filter((pid) => startTime(pid) !== undefined).join(", ") || undefined,
      PROVIDER_GONE_WITHIN_MS,
    );
    await up.done;
    await onOld(["rm", HOLD]);

    ended(await stage.pulumi.run(["cancel", "--yes"]));
    const second = ended(await stage.pulumi.up([], PATIENT));
    expect(second).toContain("going on with: move to the target");

    const once = stage.pulumi.start(["destroy", "--yes", "--skip-preview"], PATIENT);
    await once.printed(/stage the newest/);
    once.interrupt();
    await once.printed(/remove what was staged|release/);
    once.interrupt();
    expect((await once.done).code).not.toBe(0);
    await stage.pulumi.run(["cancel", "--yes"]);
    const last = ended(await stage.pulumi.destroy([], PATIENT));
    expect(last).toMatch(/Resources:\n +- \d+ deleted/);
  },
  TIMEOUT_MS,
);

/** The provider of the dynamic resources, and the processes that started it. */
function providersOf(session: number): number[] {
  return sessionMembers(session).filter((pid) => commandLineOf(pid).includes("dynamic-provider"));
}
