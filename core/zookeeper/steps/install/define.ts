/** Defines the steps that install or remove one server. Their paths, files and users come from the arguments. */
import { z } from "zod";
import type { EnsembleArgs } from "../../config/args";
import { stepDefiner } from "../definition/define-step";

export const defineInstallStep = stepDefiner({
  names: z.object({}),
  name: (_: { readonly installed: EnsembleArgs }) => ({}),
  find: (_, args) => ({ installed: args.installed() }),
});
