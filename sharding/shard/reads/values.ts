/**
 * Reads several keys at one version: multi-gets and read-only transactions.
 *
 * @module
 */
import { runSteps } from "../../../storage/env/mod.ts";
import { leaseKeyOf, tryRead } from "../../../storage/mod.ts";
import type { Command, CommandResult, SnapshotHold, StoredValue } from "../api/database.ts";
import { examinedSizeBytesMax, keyChecksOf } from "../commands/check.ts";
import { evaluateReadsInSteps } from "../commands/transaction.ts";
import { treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import { recordEntryOf } from "../model/lease.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { decodeValue } from "../model/value.ts";
import { reachHere } from "./calls.ts";
import { prefetchKeys } from "./cold_reads.ts";
import type { PlacedExecutor, ReadLimits, ShardCall, ShardRead } from "./dispatcher.ts";
import { readHolder } from "./range_read.ts";

/** Keys at a closed version. */
export interface KeysAt {
  readonly keys: readonly string[];
  readonly at: number;
}

interface ValuesRequest extends KeysAt {
  /** Values after this many bytes, in the order of the keys, may be left out. */
  readonly sizeBytesMax: number;
  /** Leaves `bytes` empty. */
  readonly keysOnly?: boolean;
  /** Set if `keys` are the IDs of leases, whose records are read. */
  readonly areLeases?: boolean;
}

const noBytes = new Uint8Array(0);

const valuesCall: ShardCall<ValuesRequest, readonly (StoreValue | undefined)[]> = {
  name: "values",
  returnsValues: true,
  async answer({ keys, at, sizeBytesMax, keysOnly, areLeases }, { shard, clock, deadlineMs }) {
    const entryOf = areLeases === true ? recordEntryOf : treeKeyOf;
    await reachHere(shard, at, { deadlineMs });
    const values: (StoreValue | undefined)[] = [];
    let sizeBytes = 0;
    using pinned = new DisposableStack();
    let isPrefetched = false;
    for (const key of keys) {
      const get = () => shard.engine.get(entryOf(key), at);
      const getRepaired = async () => {
        // If the key is unreadable, this has the cause repaired.
        await shard.reads.get(key, { at, deadlineMs });
        await reachHere(shard, at, { deadlineMs });
        return get();
      };
      const getPrefetched = async () => {
        isPrefetched = true;
        const rest = keys.slice(values.length).map((key) => entryOf(key));
        const limits = { version: at, clock, deadlineMs, sizeBytesMax: sizeBytesMax / 2 };
        pinned.use(await prefetchKeys({ store: shard.engine }, rest, limits));
        await reachHere(shard, at, { deadlineMs });
        return await getRepaired();
      };
      let found: StoreValue | undefined | Promise<StoreValue | undefined>;
      try {
        if (sizeBytes <= sizeBytesMax) found = isPrefetched ? get() : tryRead(get, getPrefetched);
      } catch {
        found = getRepaired();
      }
      if (found instanceof Promise) found = await found;
      const bytes = keysOnly === true ? noBytes : found?.bytes ?? noBytes;
      sizeBytes += bytes.length;
      values.push(found && { version: found.version, bytes });
    }
    return values;
  },
};

/** Reads the values of several keys. */
export const valuesRead: ShardRead<
  KeysAt,
  { values: readonly (StoredValue | undefined)[]; version: number }
> = {
  call: valuesCall,
  read({ keys, at }, { replica, cached }) {
    const store = cached?.(replica.store) ?? replica.store;
    return { values: keys.map((key) => decoded(store.get(treeKeyOf(key), at))), version: at };
  },
  async gather({ keys, at }, placed, context) {
    const found = await gatherValues({ keys, at, sizeBytesMax: Infinity }, placed, context);
    return { values: keys.map((key) => decoded(found.get(key))), version: at };
  },
};

/** Evaluates a transaction without mutations. `keys` are all that it checks or reads. */
export const transactionRead: ShardRead<
  KeysAt & {
    readonly command: Extract<Command, { kind: "transaction" }>;
    readonly sizeBytesMax: number;
  },
  CommandResult
> = {
  call: valuesCall,
  read({ command, keys, at: version, sizeBytesMax }, { replica, clock, cached }) {
    const store = cached?.(replica.store) ?? replica.store;
    const source = { store, version, sizeBytesMax };
    let held: SnapshotHold | undefined;
    const result = runSteps(evaluateReadsInSteps(command, source), {
      monotonicMs: () => clock.monotonicMs(),
      yield: () => {
        held ??= replica.hold(readHolder, { version, keys });
        return clock.yield();
      },
    });
    return result instanceof Promise ? result.finally(() => held?.release()) : result;
  },
  async gather({ command, at, sizeBytesMax }, placed, context) {
    const checks = keyChecksOf(command.checks);
    const keysOf = (needsValue: boolean) =>
      checks.filter((check) =>
        ("where" in check || "token" in check || "attribute" in check) === needsValue
      )
        .map(({ key }) => key);
    const leases = checks.filter((check) => "lease" in check).map(({ lease }) => lease);
    const [checked, examined, read, records] = await Promise.all([
      gatherValues({ at, sizeBytesMax, keys: keysOf(false), keysOnly: true }, placed, context),
      gatherValues({ at, sizeBytesMax: examinedSizeBytesMax, keys: keysOf(true) }, placed, context),
      gatherValues({ at, sizeBytesMax, keys: command.reads }, placed, context),
      gatherValues({ at, sizeBytesMax, keys: leases, areLeases: true }, placed, context),
    ]);
    const recordsByEntry = new Map(leases.map((id) => [recordEntryOf(id), records.get(id)]));
    const get = (treeKey: string) => {
      if (recordsByEntry.has(treeKey)) return recordsByEntry.get(treeKey);
      const key = userKeyOf(treeKey);
      return read.get(key) ?? examined.get(key) ?? checked.get(key);
    };
    const source = { store: { get }, version: at, sizeBytesMax };
    return await runSteps(evaluateReadsInSteps(command, source), context.clock);
  },
};

/** Decodes a stored value, if there is one. */
export function decoded(found: StoreValue | undefined): StoredValue | undefined {
  return found === undefined ? undefined : decodeValue(found.bytes, found.version);
}

async function gatherValues(
  request: ValuesRequest,
  placed: PlacedExecutor,
  { deadlineMs }: ReadLimits,
): Promise<ReadonlyMap<string, StoreValue | undefined>> {
  const byShard = Map.groupBy(
    request.keys,
    (key) => placed.shardOf(request.areLeases === true ? leaseKeyOf(key) : key),
  );
  const found = await Promise.all([...byShard].map(async ([shard, keys]) => {
    const values = await shard.ask(valuesCall, { ...request, keys }, { deadlineMs });
    return keys.map((key, place) => [key, values[place]] as const);
  }));
  // A key that comes twice may be left out the second time.
  return new Map(found.flat().reverse());
}
