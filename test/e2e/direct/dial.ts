/** Connects the provider's wire client to a lab host without SSH, to create znodes that the lab's client cannot. */
import type { Dialler } from "../../../core/host/contract";
import { createDirectDialler } from "../../../core/host/direct";
import type { HostSpec } from "../../lab/layout";

export function createLabHostDialler(spec: HostSpec | undefined): Dialler {
  if (!spec) throw new Error("no such host in the lab");
  return createDirectDialler(spec.address, spec.name);
}
