/**
 * Decides whether a consumer dials the plain or the TLS client ports. It must use the same kind on both ensembles, because
 * repointing changes only its addresses. Pure.
 *
 * An ensemble may have both kinds of port, but an `Ensemble` object has one of them selected, and `usesTls` tells which. By
 * default that is the plain port, unless other hosts can reach only the TLS port. `overTls()` returns a copy with the TLS port
 * selected, or with the plain port still selected if there is no TLS port.
 */
import { z } from "zod";
import type { Problem } from "../engine/errors";
import { formatClientPorts, usesTls, type ClientPorts } from "../zookeeper/config/client-ports";
import type { Ensemble, EnsemblePair } from "../zookeeper/server/ensemble";
import type { ConsumerArgs, ConsumerEndpoints } from "./driver";

export const secureSchema = z
  .boolean()
  .optional()
  .describe("whether it dials the TLS port of the ensembles (it does if the source has no other)");

/** Returns both ensembles with the kind of port selected that the consumer dials, as far as they have such a port. */
export function selectPlainOrTlsEnsembles(consumer: ConsumerArgs, { from, to }: EnsemblePair): EnsemblePair {
  if (!isSecure(consumer, getSource({ from, to }))) return { from, to };
  return { from: from.overTls(), to: to.overTls() };
}

/** Whether the consumer dials the TLS ports: because the user says so, or because the source offers it no plain port. */
export function isSecure(consumer: ConsumerArgs, source: ClientPorts): boolean {
  return consumer.secure === true || usesTls(source);
}

function getSource({ from, to }: EnsemblePair): Ensemble {
  return from.side === "source" ? from : to;
}

/**
 * Refuses a move if one ensemble lacks the kind of port that the consumer dials.
 * @param move its ensembles must come from {@link selectPlainOrTlsEnsembles}. An ensemble that still has the wrong kind of port
 *   selected then has no port of the right kind
 */
export function checkConsumerPortAvailable(move: ConsumerEndpoints<ConsumerArgs>): Problem[] {
  const needsTls = isSecure(move.consumer, getSource(move));
  const hasWrongPortSelected = (ensemble: Ensemble) => usesTls(ensemble) !== needsTls;
  const lacking = [move.from, move.to].find(hasWrongPortSelected);
  if (!lacking) return [];
  return [
    {
      code: "consumer-port-missing",
      where: `consumers.${move.consumer.name}`,
      message:
        `this consumer needs ${needsTls ? "a TLS port" : "a plain port that other hosts can dial"} on both sides, ` +
        `but the ${lacking.side} has client port ${formatClientPorts(lacking)}. Repointing changes only its addresses.`,
      fix: `Give the target the same kinds of client ports (plain, TLS) as the source. Or correct consumers.${move.consumer.name}.secure, which must be true only if this client connects to ZooKeeper over TLS.`,
    },
  ];
}
