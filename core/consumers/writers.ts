/** The jobs that write through a consumer. The migration pauses and resumes them with the user's commands. */
import { z } from "zod";
import { userCommandSchema } from "../arguments/hosts";

const commands = z.array(userCommandSchema).meta({ mark: "command" }).default([]);

export const writersSchema = z.strictObject({
  pause: commands.describe(
    "the commands that stop the jobs that write, in this order, before the write pause begins",
  ),
  resume: commands.describe("the commands that start those jobs again, run from the last to the first"),
  addresses: z
    .array(z.string())
    .default([])
    .describe("the addresses from which writers themselves are connected to ZooKeeper"),
});

export type Writers = Partial<z.output<typeof writersSchema>>;
