/** Defines the steps that install or remove one server. Their paths, files and users come from the arguments. */
import { z } from "zod";
import type { EnsembleArgs } from "../../config/args";
import { createStepDefiner } from "../definition/define-step";

export const defineInstallStep = createStepDefiner({
  names: z.object({}),
  name: (_: { readonly installed: EnsembleArgs }) => ({}),
  find: (_, args) => ({ installed: args.installed() }),
});
