/**
 * The state that the operator and the faults of a switchover simulation share.
 *
 * @module
 */
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { Plan } from "./plan.ts";
import type { Site, Sites } from "./sites.ts";
import type { SwitchoverClients } from "./switchover_clients.ts";

/** One run. */
export interface Stage {
  readonly sites: Sites;
  readonly plan: Plan;
  readonly clients: SwitchoverClients;
  primary: Site;
  standby: Site;
  /** Counts an event for the report, and traces it. */
  note(what: string, detail?: string): void;
  trace(line: string): void;
}

/** Ignores an operational failure, and throws any other error. */
export function unlessCoded(error: unknown): undefined {
  const { name } = error as Error;
  if (error instanceof ShardError || name === "SwitchoverError" || name === "ArchiveError") return;
  throw error;
}
