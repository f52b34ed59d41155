/**
 * The stage of a dense run: all that its clients and its faults share.
 *
 * @module
 */
import type { Random } from "../../../../storage/env/mod.ts";
import type { Configuration } from "../../configuration/configuration.ts";
import type { Scheduler } from "../../time/scheduler.ts";
import type { ClusterNotes } from "../cluster_clients.ts";
import type { SimMember } from "../sim_member.ts";
import type { Traffic } from "./traffic.ts";

/** State of a dense run. */
export interface DenseStage {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly configuration: Configuration;
  readonly members: readonly SimMember[];
  readonly traffic: Traffic;
  readonly notes: ClusterNotes;
  /** Time within which a node that stays up has to answer. */
  readonly requestMs: number;
  /** Is told what is done. */
  note(who: string, what: string, fields?: unknown): void;
}

/** Draws one of some things. */
export function oneOf<Thing>({ random }: DenseStage, things: readonly Thing[]): Thing {
  return things[random.below(things.length)];
}

/** Waits for a time between two bounds. */
export function pause(
  { scheduler, random }: DenseStage,
  leastMs: number,
  mostMs = leastMs,
): Promise<void> {
  const durationMs = leastMs + (mostMs - leastMs) * random.fraction();
  return new Promise((resolve) => scheduler.after(durationMs, resolve));
}
