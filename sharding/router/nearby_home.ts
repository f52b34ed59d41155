/**
 * Saves a distant cluster the round trip to the home of a transaction.
 *
 * Any shard can decide a round (`rounds.ts`). So a node that receives a transaction and leads one of its shards runs
 * it there at once, instead of forwarding it to the leader of its first key. That costs one more record, which only
 * pays where round trips are long.
 *
 * @module
 */
import { ByteWriter, type Clock } from "../../storage/env/mod.ts";
import { firstKey, type Footprint } from "../shard/commands/footprint.ts";
import { mayClaim } from "../shard/indexes/claims.ts";
import type { CommandResult } from "../shard/model/command_result.ts";
import { ShardError } from "../shard/model/errors.ts";
import { isUncertain } from "../shard/model/failures.ts";
import type { Offer } from "../shard/replica/leader.ts";
import { HotKeys } from "./hot_keys.ts";
import type { RoundCalls } from "./round_calls.ts";
import { mayJoinRound, memberLimits } from "./round_queue.ts";
import { type Plan, planOf, type ShardLayout } from "./transaction_plan.ts";

/** Dependencies of {@linkcode NearbyHome}. */
export interface NearbyHomeConfig {
  readonly clock: Clock;
  readonly rounds: Pick<RoundCalls, "join" | "isHot">;
  onCommit(): void;
}

/** Runs the transactions that a node receives in its own shards, where it can. */
export class NearbyHome {
  readonly #config: NearbyHomeConfig;
  /** Keys that this node was recently asked to write. */
  readonly #recent: HotKeys;

  constructor(config: NearbyHomeConfig) {
    this.#config = config;
    this.#recent = new HotKeys(config.clock);
  }

  /**
   * Runs a cross-shard command.
   *
   * @param options.forward Runs it the usual way. Its identity makes that safe after a round without a result.
   * @throws {ShardError}
   */
  async run(
    offer: Offer,
    { layout, deadlineMs, forward }: {
      readonly layout: ShardLayout;
      readonly deadlineMs: number;
      forward(): Promise<CommandResult>;
    },
  ): Promise<CommandResult> {
    const { rounds, onCommit } = this.#config;
    const nearby = this.#isQuiet(offer.touched, layout) ? nearbyPlanOf(offer, layout) : undefined;
    if (nearby === undefined || rounds.isHot(nearby.plan)) return await forward();
    const { plan, command, anchor } = nearby;
    let isInDoubt = false;
    const result = await rounds.join(plan, { anchor, command, checks: [], deadlineMs })
      .catch((error) => {
        isInDoubt = isUncertain(error);
        return "alone" as const;
      });
    if (result instanceof ShardError) throw result;
    if (typeof result !== "string" && result.outcome !== "unclaimed") {
      if (result.outcome === "committed") onCommit();
      return result;
    }
    try {
      return await forward();
    } catch (cause) {
      if (!isInDoubt || isUncertain(cause)) throw cause;
      const message = "The outcome is unknown: the leader was lost while the request was in flight";
      throw new ShardError("outcome_unknown", message, { cause });
    }
  }

  /** A key that is written often may be hot. Then all nodes must send its transactions to one coordinator. */
  #isQuiet({ reads, writes }: Footprint, { map }: ShardLayout): boolean {
    if (reads.length + writes.length > memberLimits.keyCount) return false;
    const isQuiet = this.#recent.anchorOf([...reads, ...writes], map) === undefined;
    for (const key of writes) this.#recent.note(key, key, map);
    return isQuiet;
  }
}

/** A transaction whose home is on this node. */
interface NearbyPlan {
  readonly plan: Plan;
  readonly command: Uint8Array;
  /** One of its keys in that home. */
  readonly anchor: string;
}

/** Plans a cross-shard command on the node that has received it; undefined if it is better forwarded. */
function nearbyPlanOf(offer: Offer, layout: ShardLayout): NearbyPlan | undefined {
  const { map, shards } = layout;
  const { touched, isRemembered, turn, reach } = offer;
  const { reads, writes, range } = touched;
  const isPlain = isRemembered && turn === undefined && reach === undefined && range === undefined;
  if (!isPlain) return undefined;
  const isLed = (key: string) => shards[map.shardOf(key)].local?.group.isLeader === true;
  const anchor = isLed(firstKey(touched)) ? undefined : writes.find(isLed) ?? reads.find(isLed);
  if (anchor === undefined) return undefined;
  const home = map.shardOf(anchor);
  const catalog = shards[home].local?.replica.catalog;
  // The leader of the first key foresees the claims, which saves an attempt.
  if (catalog === undefined || mayClaim(catalog, writes)) return undefined;
  const out = new ByteWriter(512);
  offer.encode(out);
  if (out.length > memberLimits.sizeBytes) return undefined;
  const command = out.view();
  const plan = planOf(command, layout, { home, identify: unidentified });
  return mayJoinRound(plan, command) ? { plan, command, anchor } : undefined;
}

function unidentified(): never {
  throw new TypeError("A command that is remembered has an identity");
}
