/**
 * Chooses the identities of a batch's operations: by position in the request, or as protocol 19 numbers them, without
 * the refused ones.
 *
 * - The operations on one key are decided together, from the records beside that key.
 * - They keep the numbering of an earlier attempt. A record shows it if only one numbering can have written it.
 * - New ones use that of protocol 19 until the cluster has version 20, since a retry may reach a node with no other.
 * - Before they do, a _marker_ takes each of their unused identities by position. An attempt that accepts other
 *   operations, or is in flight when the version rises, then cannot apply them again.
 *
 * @module
 */
import { type Clock, ignore } from "../../../storage/env/mod.ts";
import type {
  Command,
  CommandResult,
  NumberedOperation,
  Numberings,
  RequestIdentity,
} from "../api/database.ts";
import { ShardError } from "../model/errors.ts";
import {
  requestMemoryMicros,
  requestOfOperation,
  requestTreeKey,
} from "../model/request_memory.ts";

/** Access to idempotency records. */
export interface NumberingRecords {
  readonly clock: Pick<Clock, "yield">;
  /** The cluster's protocol version. */
  readonly version: number;
  /** Returns the recorded result of a request, which may be `request_mismatch`. */
  recall(key: string, request: RequestIdentity): Promise<CommandResult | undefined>;
  run(command: Command, request: RequestIdentity): Promise<CommandResult>;
}

/** An operation in the numbering by position, and in one of protocol 19. */
interface Pair {
  readonly current: NumberedOperation;
  readonly legacy: NumberedOperation;
}

/** The time after the raise to version 20 for which batches of version 19 are retried. Nodes learn of it a little later. */
export const legacyRetryMicros: number = requestMemoryMicros + 60_000_000;

const byPosition = 0;
/** The numbering that a node of protocol 19 with this node's settings uses. */
const ofProtocol19 = 1;
/** Added to a position, it gives an identity that no operation has. */
const unusedPosition = 2 ** 24;
const writeRefusals: readonly string[] = ["standby", "read_only", "retry_scope_changed"];
const callCountPerTurn = 128;

/** Returns for each operation the index of its numbering; undefined if its shard is unavailable. */
export async function chooseNumberings(
  numberings: Numberings,
  source: NumberingRecords,
): Promise<(number | undefined)[]> {
  const records = paced(source);
  const [current] = numberings;
  const chosen: (number | undefined)[] = [];
  const groups = Map.groupBy(current.keys(), (at) => current[at].key).values();
  await Promise.all(groups.map(async (group) => {
    const pairs = numberings.map((numbering) => {
      const all = group.map((at) => ({ current: current[at], legacy: numbering[at] }));
      return all.every((pair): pair is Pair => pair.legacy !== undefined) ? all : [];
    });
    const choice = await choose(pairs, records).catch((error) => {
      if (!(error instanceof ShardError)) throw error;
      // The operations have no record, and will get the same refusal.
      return writeRefusals.includes(error.code) ? byPosition : undefined;
    });
    for (const at of group) chosen[at] = choice;
  }));
  return chosen;
}

/** Returns for each operation whether it has a recorded result; undefined if its shard is unavailable. */
export function hasResults(
  operations: readonly NumberedOperation[],
  source: NumberingRecords,
): Promise<(boolean | undefined)[]> {
  const records = paced(source);
  return Promise.all(operations.map(async ({ key, request }) => {
    try {
      const result = await records.recall(key, request);
      return result !== undefined && !isMismatch(result);
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      // The operation will get the same refusal.
      return writeRefusals.includes(error.code) ? false : undefined;
    }
  }));
}

/** Starts few calls in each turn of the event loop. None waits for another, whose shard may be unavailable. */
function paced(records: NumberingRecords): NumberingRecords {
  let [turn, count] = [Promise.resolve(), 0];
  const next = (): Promise<void> =>
    ++count % callCountPerTurn === 0 ? turn = turn.then(() => records.clock.yield()) : turn;
  return {
    ...records,
    recall: (key, request) => next().then(() => records.recall(key, request)),
    run: (command, request) => next().then(() => records.run(command, request)),
  };
}

/** @param numberings The operations on one key in each numbering. */
async function choose(
  numberings: readonly (readonly Pair[])[],
  records: NumberingRecords,
): Promise<number> {
  let isNew = true;
  for (const [index, pairs] of numberings.entries()) {
    if (index === byPosition) continue;
    const [markers, own] = await Promise.all([
      Promise.all(
        onlyIn("current", pairs).map((pair) => records.recall(pair.current.key, markerOf(pair))),
      ),
      Promise.all(
        onlyIn("legacy", pairs).map(({ legacy }) => records.recall(legacy.key, legacy.request)),
      ),
    ]);
    if (markers.some(isMismatch)) isNew = false;
    else if ([...markers, ...own].some((result) => result !== undefined)) {
      // A cluster that takes no writes still returns recorded results.
      if (markers.includes(undefined)) await mark(pairs, records).catch(ignore(ShardError));
      return index;
    }
  }
  const pairs = numberings[ofProtocol19];
  const isLegacy = isNew && await agree(pairs, records) && await mark(pairs, records);
  return isLegacy ? ofProtocol19 : byPosition;
}

/**
 * Returns whether new operations use the numbering of protocol 19. Several markers are not written atomically, and
 * none can take a place that both numberings use, so concurrent attempts agree through a record of its own.
 */
async function agree(pairs: readonly Pair[], records: NumberingRecords): Promise<boolean> {
  const isLegacy = records.version < 20;
  const moved = pairs.filter(({ current, legacy }) => placeOf(current) !== placeOf(legacy));
  if (moved.length < 2) return isLegacy;
  const { key, request } = pairs[0].current;
  const fingerprint = request.fingerprint.with(0, Number(isLegacy));
  const vote = { ...requestOfOperation(request, unusedPosition), fingerprint };
  return await claim(key, vote, records) === isLegacy;
}

/** Writes the markers. Returns false if another attempt has taken one of their places. */
async function mark(pairs: readonly Pair[], records: NumberingRecords): Promise<boolean> {
  const claims = onlyIn("current", pairs)
    .map((pair) => claim(pair.current.key, markerOf(pair), records));
  return !(await Promise.all(claims)).includes(false);
}

/** Records a request without an effect. Returns false if its ID has a record with another fingerprint. */
async function claim(
  key: string,
  request: RequestIdentity,
  records: NumberingRecords,
): Promise<boolean> {
  const checks = [{ key, version: null }];
  return !isMismatch(
    await records.run({ kind: "transaction", checks, mutations: [], reads: [] }, request),
  );
}

/** Returns the operations whose record in one numbering has a place that the other does not use. */
function onlyIn(side: keyof Pair, pairs: readonly Pair[]): Pair[] {
  const other = side === "current" ? "legacy" : "current";
  const shared = new Set(pairs.map((pair) => placeOf(pair[other])));
  return pairs.filter((pair) => !shared.has(placeOf(pair[side])));
}

/** Its fingerprint stands for the request and for the identity with which the operation runs. */
function markerOf({ current: { request }, legacy }: Pair): RequestIdentity {
  const fingerprint = request.fingerprint.map((byte, at) => byte ^ legacy.request.id[at]);
  return { ...request, fingerprint };
}

function placeOf({ key, request }: NumberedOperation): string {
  return requestTreeKey(key, request);
}

function isMismatch(result: CommandResult | undefined): boolean {
  return result?.outcome === "request_mismatch";
}
