import "../operator";
import { PAST_BUGS } from "./past-bugs";
import { formatSequence, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();

test.each(Object.entries(PAST_BUGS))("%s", async (_bug, text) => {
  const simulation = await simulate(parseSequence(text));
  expect(simulation.failures).toEqual([]);
  // An interruption whose point no longer exists would be missing here.
  expect(formatSequence(simulation)).toBe(text);
});

const FAULTS = "may fail while these faults last: ";
const VERIFICATION = "fails its final verification";
const LOSS = "an undo would lose data";

/** What the last command's preview must say. "True preview" cannot check these, because it exempts hosts with a fault. */
const PREVIEWS: Partial<Record<keyof typeof PAST_BUGS, string>> = {
  "the preview missed that an undo would be refused": LOSS,
  "the preview missed that a standalone destination was cut off": "[target-cut-off]",
  "the preview accepted an unreachable target host": "[target-host-unreachable]",
  "the preview of a change missed that a member was cut off": `${FAULTS}no connection from zk-new2 to zk-new1`,
  "the preview of a change after a rollback missed that the source was down": VERIFICATION,
  "the preview of a rollback missed a partition of the source": `${FAULTS}no connection from zk-old3 to zk-old1`,
  "the preview of a replaced resource missed that its target was gone": VERIFICATION,
  "the preview of a finalized migration missed that its target hung": VERIFICATION,
  "the preview of an undo missed that the source hung": `${FAULTS}no answer from zk-old1`,
  "the preview of a change missed that a majority hung": "[members-change-without-answer]",
  "the preview of a resumed rollback hid the migration that follows it": "the move to the target is planned",
  "the preview of an undo missed that the fenced ensemble was gone": `${FAULTS}no login to zk-new1`,
  "the preview of a resumed move missed that its destination hung": `${FAULTS}no answer from zk-new1`,
  "the preview of a resumed move missed an unreachable host": `${FAULTS}no login to zk-new3`,
  "the preview of a resumed move missed that its origin hung": `${FAULTS}no answer from zk-old1, zk-old3`,
  "the preview of a repointing missed that the consumer was cut off": "app1 to zk-new1",
  "the preview of finalizing missed a broken login on the target": `${FAULTS}no login to zk-new3`,
  "the preview of a repointing missed that the consumer reached only a minority": "app1 to zk-new3",
  "the preview of a repair missed a silent member": `${FAULTS}no answer from zk-new1`,
  "the preview of a rollback missed that an observer was cut off": `${FAULTS}no connection from zk-old4`,
  "the preview of a repointing missed that the consumer's host was off": `${FAULTS}no login to app1`,
  "the preview of an interrupted installation missed a partition": `${FAULTS}no connection from zk-new2 to zk-new1`,
  "the preview of an undo missed that the serving ensemble had lost its data": LOSS,
  "the preview of a resumed move missed a partition between the ensembles": `${FAULTS}no connection from zk-old1 to zk-new1`,
  "the preview of two undos hid the rollback that follows them": "the move to the source is planned",
  "the preview of a returned member's retirement hid that the repair would be refused":
    "[install-host-unreachable]",
  "the preview of a repointing missed that the forwarding of a rollback was cut off": `${FAULTS}no connection from zk-new1 to zk-old1`,
  "the preview of a removal missed that the leaving member, whose vote it needs, was cut off": `${FAULTS}no connection from zk-new6a`,
};

test.each(Object.entries(PREVIEWS))("%s, and now says: %s", async (bug, expected) => {
  const { topology, commands } = parseSequence(PAST_BUGS[bug as keyof typeof PAST_BUGS]);
  const stack = await simulate({ topology, commands: commands.slice(0, -1) });
  const { preview } = await stack.perform({ name: "preview", args: commands.at(-1)!.args });
  expect([preview!.error, ...Object.values(preview!.output)].join("\n")).toContain(expected);
});
