/**
 * An open shard on this node, as the router uses it.
 *
 * @module
 */
import type { Membership } from "../../consensus/mod.ts";
import type { ServingShard } from "../shard/reads/dispatcher.ts";
import type { Leader } from "../shard/replica/leader.ts";
import type { ReadGate } from "../shard/replica/read_gate.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { Sample } from "../shard/statistics/sample.ts";
import type { TransactionShard } from "./transaction_plan.ts";

/** An open shard. */
export interface RoutedShard extends TransactionShard, ServingShard {
  readonly groupId: number;
  readonly replica: Replica;
  readonly leader: Leader;
  readonly gate: Pick<
    ReadGate,
    "version" | "versionNow" | "reach" | "eventualVersionMin" | "canSnapshot" | "snapshot"
  >;
  readonly group: TransactionShard["group"] & {
    readonly membership: Membership;
    readonly isChanging: boolean;
    whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
  };
  /** Returns a sample that tells enough of a prefix; draws one if it must. */
  sampleOf(prefix: string, deadlineMs: number): Promise<Sample>;
  /** Tells whether a key is one of this shard. */
  has(key: string): boolean;
}
