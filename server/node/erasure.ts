/**
 * Erases the keys that a drop has removed from the shards of a node, and reports what is left of them.
 *
 * All members run it at once: the leaders raise the floor, and every replica then vacuums its own files.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import { type Clock, ignore } from "../../storage/env/mod.ts";
import { type Drop, dropsOf, isErased } from "../../storage/mod.ts";
import {
  type Erasure,
  findClaims,
  findTraces,
  type TraceKind,
} from "../../sharding/shard/maintenance/traces.ts";
import { prefixRange, treeKeyOf, treeRange } from "../../sharding/shard/model/key_codec.ts";
import type { ShardParts } from "./shard.ts";
import type { ShardSet } from "./shard_set.ts";

interface Host {
  readonly clock: Clock;
  readonly isClosing: () => boolean;
}

/** A time for pins of short reads to end, and for archives to catch up. */
const floorMsMax = 5_000;
const pollMs = 50;
/** The periodic sweep releases any further claims. */
const claimCountMax = 100_000;
const claimsPerCommand = 64;

/** Returns the kinds of entries that remain. @throws {StorageError} `disk_full`, `io`, `corruption`, `closed`. */
export async function erase(
  shardSet: Pick<ShardSet, "serving" | "isSettled">,
  erasure: Erasure,
  host: Host,
): Promise<TraceKind[]> {
  const shards = shardSet.serving;
  const floor = { prefix: treeKeyOf(erasure.prefix), version: erasure.version };
  await Promise.all(shards.map((shard) => awaitFloor(shard, floor, host)));
  const kinds = new Set<TraceKind>();
  for (const shard of shards) {
    // A replica that is being filled may receive the keys after the search.
    const { lifecycle, lastVersion } = shard.replica;
    if (!lifecycle.isWhole || lastVersion < erasure.version) kinds.add("shardCopies");
    for (const kind of await eraseShard(shard, erasure)) kinds.add(kind);
  }
  if (!shardSet.isSettled || shardSet.serving.some((shard) => !shards.includes(shard))) {
    kinds.add("shardCopies");
  }
  return [...kinds];
}

async function awaitFloor(
  { engine, replica, upkeep }: ShardParts,
  floor: Drop,
  { clock, isClosing }: Host,
): Promise<void> {
  const endMs = clock.monotonicMs() + floorMsMax;
  const isRaised = (): boolean => isErased(floor, engine.applied.horizons);
  while (!isRaised() && !isClosing() && clock.monotonicMs() < endMs) {
    // After a change of leader, the next one tries.
    if (replica.isLeading) {
      // Each run has a new drop. If pins or a slow archive always hold that back, it erases those of earlier runs.
      const { horizons } = engine.applied;
      const earlier = dropsOf(horizons).filter((drop) =>
        drop.prefix === floor.prefix && drop.version < floor.version && !isErased(drop, horizons)
      );
      await upkeep.raiseFloor([...earlier, floor]).catch(ignore(ConsensusError));
    }
    if (!isRaised() && !isClosing()) await clock.sleep(pollMs);
  }
}

async function eraseShard(
  { engine, replica, indexJobs }: ShardParts,
  erasure: Erasure,
): Promise<TraceKind[]> {
  const { prefix } = erasure;
  await engine.flush();
  await engine.vacuum(treeRange(prefixRange(prefix)));
  let traces = await findTraces(engine, erasure);
  if (replica.isLeading && traces.some(({ kind }) => kind === "claims")) {
    const notes = await findClaims(engine, { prefix, countMax: claimCountMax });
    for (let start = 0; start < notes.length; start += claimsPerCommand) {
      await indexJobs.claim(notes.slice(start, start + claimsPerCommand));
    }
  }
  // The other key spaces are shared with all tenants, so they are rewritten only if they have traces.
  for (const { start, end } of traces) await engine.vacuum({ start, end });
  if (traces.length > 0) traces = await findTraces(engine, erasure);
  // It has the first and the last key of former tables.
  await engine.rewriteManifest();
  return traces.map(({ kind }) => kind);
}
