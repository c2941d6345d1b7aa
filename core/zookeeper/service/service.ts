/** How to start and stop a server on its host, in the form that steps store. */
import type { Side } from "../side";

export type Service = Pick<Side, "clientPort" | "start" | "stop" | "dataDir" | "dataLogDir"> & {
  /** Whether it follows the other ensemble live. Then it starts only while its client port is closed. @default false */
  readonly follows?: boolean;
};

export function serviceOf({ clientPort, start, stop, dataDir, dataLogDir }: Side): Service {
  return { clientPort, start, stop, dataDir, dataLogDir };
}
