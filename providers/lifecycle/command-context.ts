/**
 * What all resources share within one provider process. Pulumi starts a process for one command, and another for the update
 * that follows its preview.
 */
import { createConnectionPinner } from "../../core/configuration/portable-connections";
import { createLoginCompleter } from "../../core/configuration/usable-connections";
import { createObservationMemory, type ObservationMemory } from "../../core/engine/observation";
import type { EngineCommand } from "../process/engine-command";
import { findUpdateProcess } from "../process/engine-process";
import type { ResourceKind } from "./current-settings";
import type { Properties } from "./lifecycle";
import { openAnswerFile, PreviewAnswers } from "./preview-answers";

export interface CommandContext {
  /** What `check` and `diff` have read from the hosts. The methods that change a host read everything anew. */
  readonly observed: ObservationMemory;
  readonly previewAnswers: PreviewAnswers;
  /** Adds this operator's logins. It remembers OpenSSH's answers, so that OpenSSH is not asked again during a write pause. */
  readonly addLogins: ReturnType<typeof createLoginCompleter>;
  /** Adds what identifies each machine to the connections that Pulumi will store. It remembers OpenSSH's answers too. */
  readonly pinConnections: ReturnType<typeof createConnectionPinner>;
  /** Completes the stored properties for `refresh` and `destroy`, which do not run the program. */
  readonly applySettings: (kind: ResourceKind, stored: Properties) => Promise<Properties>;
  readonly readEngineCommand: () => EngineCommand;
}

export function createCommandContext(): CommandContext {
  return {
    observed: createObservationMemory(),
    previewAnswers: new PreviewAnswers(openAnswerFile()),
    addLogins: createLoginCompleter(),
    pinConnections: createConnectionPinner(),
    // A preview and `up` do not need the stack's configuration reader, so it is loaded only here.
    applySettings: async (kind, stored) =>
      (await import("./current-settings")).applyCurrentSettings(kind, stored),
    readEngineCommand: () => ({ argv: findUpdateProcess()?.argv, env: process.env }),
  };
}
