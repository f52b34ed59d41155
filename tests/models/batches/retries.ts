/**
 * A model of the attempts of one batch with an idempotency key (`sharding/shard/commands/batch.ts`).
 *
 * Each attempt sends its operations in batch commands or alone, as a node does before an upgrade, and may change
 * between the two at any step. Attempts run concurrently, and a command may have been built for an outdated shard map.
 * Meanwhile a transaction locks a key, the shard is split and merged, and a cluster with other shards takes over.
 *
 * No operation may be applied twice, or before an earlier one on its key.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** A rule that a broken variant leaves out. */
export type BatchMistake =
  | "batch_ignores_single_records"
  | "single_ignores_batch_records"
  | "only_newest_record_read"
  | "deferred_is_recorded"
  | "deferred_is_overtaken"
  | "split_follows_first_key"
  | "merge_keeps_one_side"
  | "leader_trusts_sender"
  | "import_keeps_records_packed";

interface Shard {
  /** The operations that have a record of their own. */
  singles: number[];
  /** The operations of each batch record, oldest first. */
  batches: number[][];
}

interface State {
  shards: Shard[];
  /** For each attempt, the operations that have no result yet. */
  pending: number[][];
  applied: number[];
  lock: "none" | "held" | "released";
  /** The splits, merges and switchovers that may still happen. */
  changesLeft: number;
}

/** The key of each operation. With two shards, it is also the number of the key's shard. */
const keys = [0, 1, 0, 1];
const operations = [...keys.keys()];
/** A lock for reading blocks this write, but not the later get of its key. */
const blockedOperation = 1;

/** Returns the model, or a broken variant. */
export function batchRetries(mistake?: BatchMistake): Model<State> {
  return {
    initial: {
      shards: [{ singles: [], batches: [] }],
      pending: [operations, operations],
      applied: [],
      lock: "none",
      changesLeft: 2,
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => [...attemptSteps(state, mistake), ...clusterSteps(state, mistake)],
    isFinished: ({ pending }) => pending.flat().length === 0,
    judge: ({ applied }) => applied.length < keys.length ? "an operation is lost" : undefined,
  };
}

function* attemptSteps(state: State, mistake?: BatchMistake): Generator<Step<State>> {
  for (const [attempt, pending] of state.pending.entries()) {
    const byKey = [...Map.groupBy(pending, (one) => keys[one]).values()];
    const singles = byKey.map(([first]) => [first]);
    const batches = [pending, pending.slice(0, 2), ...byKey].filter(({ length }) => length > 1);
    for (const command of [...singles, ...batches]) {
      const next = copyOf(state);
      const answered = apply(command, next, mistake);
      if (answered.length === 0) continue;
      next.pending[attempt] = pending.filter((one) => !answered.includes(one));
      const violation = violationOf(next.applied.sort());
      yield { label: `attempt ${attempt} sends ${command}`, state: next, violation };
    }
  }
}

/** Applies a command, and returns the operations that it has not deferred. */
function apply(command: readonly number[], state: State, mistake?: BatchMistake): number[] {
  const shardOf = (one: number): Shard => state.shards[keys[one] % state.shards.length];
  const shard = shardOf(command[0]);
  const spans = command.some((one) => shardOf(one) !== shard);
  if (spans && mistake !== "leader_trusts_sender") return [];
  const isBatch = command.length > 1;
  const batches = mistake === "only_newest_record_read" ? shard.batches.slice(-1) : shard.batches;
  const recorded = [
    ...isBatch && mistake === "batch_ignores_single_records" ? [] : shard.singles,
    ...!isBatch && mistake === "single_ignores_batch_records" ? [] : batches.flat(),
  ];
  const deferredKeys = new Set<number>();
  const answered: number[] = [];
  const record: number[] = [];
  for (const one of command) {
    if (deferredKeys.has(keys[one]) && mistake !== "deferred_is_overtaken") continue;
    if (recorded.includes(one)) {
      answered.push(one);
    } else if (one === blockedOperation && state.lock === "held") {
      deferredKeys.add(keys[one]);
      if (mistake === "deferred_is_recorded") record.push(one);
    } else {
      for (const list of [state.applied, answered, record]) list.push(one);
    }
  }
  if (!isBatch) shard.singles = [...shard.singles, ...record].sort();
  else if (record.length > 0) shard.batches = [...shard.batches, record];
  return answered;
}

function violationOf(applied: readonly number[]): string | undefined {
  if (new Set(applied).size < applied.length) return "an operation is applied twice";
  const isEarly = applied.some((one) => !applied.includes(keys.indexOf(keys[one])));
  return isEarly ? "an operation is skipped" : undefined;
}

function* clusterSteps(state: State, mistake?: BatchMistake): Generator<Step<State>> {
  const { shards, lock, changesLeft } = state;
  if (lock === "none") yield { label: "lock", state: { ...state, lock: "held" }, isChance: true };
  if (lock === "held") yield { label: "unlock", state: { ...state, lock: "released" } };
  if (changesLeft === 0 || lock === "held") return;
  const change = (label: string, next: Shard[]): Step<State> => ({
    label,
    state: { ...state, shards: next, changesLeft: changesLeft - 1 },
    isChance: true,
  });
  const singles = shards.flatMap((shard) => shard.singles).sort();
  const batches = [...new Set(shards.flatMap((shard) => shard.batches))];
  if (shards.length === 1) {
    yield change(
      "split",
      [0, 1].map((shard) => ({
        singles: singles.filter((one) => keys[one] === shard),
        batches: batches.filter(([first]) =>
          mistake !== "split_follows_first_key" || keys[first] === shard
        ),
      })),
    );
  } else {
    const kept = mistake === "merge_keeps_one_side" ? shards[0].batches : batches;
    yield change("merge", [{ singles, batches: kept }]);
  }
  const isPacked = mistake === "import_keeps_records_packed";
  const imported = isPacked ? singles : [...singles, ...batches.flat()].sort();
  for (const length of [1, 2]) {
    yield change(
      `switch over to ${length} shards`,
      Array.from({ length }, (_, shard) => ({
        singles: imported.filter((one) => keys[one] % length === shard),
        batches: isPacked && shard === 0 ? batches : [],
      })),
    );
  }
}

function copyOf(state: State): State {
  const shards = state.shards.map((shard) => ({ ...shard }));
  return { ...state, shards, pending: [...state.pending], applied: [...state.applied] };
}
