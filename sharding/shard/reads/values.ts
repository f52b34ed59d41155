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
    const found = await gatherStoredValues({ keys, at }, placed, context);
    return { values: keys.map((key) => found.get(key)), version: at };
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
    const { versions = [], conditions = [], compares = [] } = Object.groupBy(
      checks,
      (check) =>
        "where" in check || "token" in check
          ? "conditions"
          : "attribute" in check
          ? "compares"
          : "versions",
    );
    const keysOf = (some: typeof checks) => some.map(({ key }) => key);
    const leases = checks.filter((check) => "lease" in check).map(({ lease }) => lease);
    const [checked, examined, compared, read, records] = await Promise.all([
      gatherValues({ at, sizeBytesMax, keys: keysOf(versions), keysOnly: true }, placed, context),
      gatherValues(
        { at, sizeBytesMax: examinedSizeBytesMax, keys: keysOf(conditions) },
        placed,
        context,
      ),
      // No limit applies to these, so none may be left out.
      gatherValues({ at, sizeBytesMax: Infinity, keys: keysOf(compares) }, placed, context),
      gatherValues({ at, sizeBytesMax, keys: command.reads }, placed, context),
      gatherValues({ at, sizeBytesMax: Infinity, keys: leases, areLeases: true }, placed, context),
    ]);
    const recordsByEntry = new Map(leases.map((id) => [recordEntryOf(id), records.get(id)]));
    const get = (treeKey: string) => {
      if (recordsByEntry.has(treeKey)) return recordsByEntry.get(treeKey);
      const key = userKeyOf(treeKey);
      return read.get(key) ?? examined.get(key) ?? compared.get(key) ?? checked.get(key);
    };
    const source = { store: { get }, version: at, sizeBytesMax };
    return await runSteps(evaluateReadsInSteps(command, source), context.clock);
  },
};

/** Decodes a stored value, if there is one. */
export function decoded(found: StoreValue | undefined): StoredValue | undefined {
  return found === undefined ? undefined : decodeValue(found.bytes, found.version);
}

/** Reads the values of keys on placed shards. */
export async function gatherStoredValues(
  { keys, at }: KeysAt,
  placed: PlacedExecutor,
  limits: ReadLimits,
): Promise<ReadonlyMap<string, StoredValue | undefined>> {
  const found = await gatherValues({ keys, at, sizeBytesMax: Infinity }, placed, limits);
  return new Map(keys.map((key) => [key, decoded(found.get(key))]));
}

/**
 * Reads keys up to the first with which their values exceed `sizeBytesMax`. Each shard gets a share of that size, and
 * is asked again for the keys that it has left out.
 */
async function gatherValues(
  request: ValuesRequest,
  placed: PlacedExecutor,
  { deadlineMs }: ReadLimits,
): Promise<ReadonlyMap<string, StoreValue | undefined>> {
  const found = new Map<string, StoreValue | undefined>();
  let { keys } = request;
  const dropExcess = (): void => {
    let sizeBytes = 0;
    const last = keys.findIndex((key) =>
      (sizeBytes += found.get(key)?.bytes.length ?? 0) > request.sizeBytesMax
    );
    if (last >= 0) keys = keys.slice(0, last + 1);
    if (keys === request.keys) return;
    const kept = new Set(keys);
    for (const key of found.keys()) if (!kept.has(key)) found.delete(key);
  };
  let receivedBytes = 0;
  for (let missing = keys; missing.length > 0; missing = keys.filter((key) => !found.has(key))) {
    const byShard = Map.groupBy(
      new Set(missing),
      (key) => placed.shardOf(request.areLeases === true ? leaseKeyOf(key) : key),
    );
    const sizeBytesMax = request.sizeBytesMax / byShard.size;
    await Promise.all([...byShard].map(async ([shard, asked]) => {
      const payload = { ...request, keys: asked, sizeBytesMax };
      const values = await shard.ask(valuesCall, payload, { deadlineMs });
      let sizeBytes = 0;
      // A key that was left out looks like one without a value, but follows the share.
      for (let place = 0; place < asked.length && sizeBytes <= sizeBytesMax; place++) {
        found.set(asked[place], values[place]);
        sizeBytes += values[place]?.bytes.length ?? 0;
      }
      receivedBytes += sizeBytes;
      if (receivedBytes > request.sizeBytesMax) dropExcess();
    }));
  }
  return found;
}
