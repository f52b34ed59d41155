/**
 * A checker for transactions on shared keys. Each also appends a mark to a receipt key of its own, so the final state
 * tells which of them have committed, how often, and at which version.
 *
 * Replaying them in the order of those versions must explain every result and the final values. A lost or doubled
 * write, a partial commit, and a result that was computed from an aborted write all violate that.
 *
 * A failed transaction has no version. Its failure must follow from a value that the key had while it was running.
 *
 * @module
 */

/** The state of a key. Both fields are null if it is absent. */
export interface Cell {
  readonly value: number | string | null;
  readonly version: number | null;
}

/** A mutation. Strings are stored as plain text, so `add` and `swap` fail on them. */
export type Change =
  & { readonly key: string }
  & (
    | { readonly op: "add"; readonly amount: number }
    | { readonly op: "set"; readonly value: number | string }
    | { readonly op: "delete" }
    /** A write on the condition that the key was absent before the transaction. */
    | { readonly op: "insert"; readonly value: number }
    /** A JSON Patch that tests the value and replaces it. */
    | { readonly op: "swap"; readonly from: number; readonly to: number }
  );

/** A transaction, and what its client was told. */
export interface Booking {
  readonly receipt: string;
  readonly changes: readonly Change[];
  readonly checks: readonly { readonly key: string; readonly version: number | null }[];
  readonly reads: readonly string[];
  /** One for each attempt that got a result. */
  readonly results: BookingResult[];
  readonly startMs: number;
  /** When the first result arrived; `Infinity` without one. */
  endMs: number;
  /** Set if an attempt ended with an unknown outcome. */
  isInDoubt: boolean;
}

/** The result of a transaction. */
export type BookingResult =
  | {
    readonly outcome: "committed";
    readonly version: number;
    readonly sums: readonly number[];
    readonly reads: readonly Cell[];
  }
  | { readonly outcome: "check_failed"; readonly failedChecks: readonly number[] }
  | FailedChange;

type FailedChange =
  | { readonly outcome: "invalid"; readonly key: string }
  | { readonly outcome: "patch_failed"; readonly key: string; readonly reason: string }
  | { readonly outcome: "condition_failed"; readonly current: number | null };

/** The committed states of each key, oldest first. */
type Timelines = Map<string, { readonly cell: Cell; readonly writer: Booking }[]>;

/** A key without a value. */
export const absent: Cell = { value: null, version: null };

/**
 * Returns the first anomaly; undefined if there is none.
 *
 * @param final The shared keys, and for each receipt its number of marks.
 */
export function whyUnbalanced(
  bookings: readonly Booking[],
  final: ReadonlyMap<string, Cell>,
): string | undefined {
  const versionOf = ({ receipt }: Booking): number => final.get(receipt)?.version ?? 0;
  const timelines: Timelines = new Map();
  const committed = bookings.filter((booking) => versionOf(booking) > 0)
    .sort((left, right) => versionOf(left) - versionOf(right));
  for (const booking of committed) {
    const anomaly = final.get(booking.receipt)?.value === 1
      ? replay(booking, versionOf(booking), timelines)
      : "was applied more than once";
    if (anomaly !== undefined) return `${booking.receipt} ${anomaly}`;
  }
  for (const booking of bookings.filter((booking) => versionOf(booking) === 0)) {
    const anomaly = whyNotFailed(booking, timelines);
    if (anomaly !== undefined) return `${booking.receipt} ${anomaly}`;
  }
  for (const key of new Set(bookings.flatMap(({ changes }) => changes.map(({ key }) => key)))) {
    const [found, expected] = [final.get(key) ?? absent, latest(timelines, key)].map(json);
    if (found !== expected) return `${key} is ${found} instead of ${expected}`;
  }
  return undefined;
}

/** Applies a committed transaction to the timelines. Returns its anomaly, if any. */
function replay(booking: Booking, version: number, timelines: Timelines): string | undefined {
  const { changes, checks, results, isInDoubt } = booking;
  if (results.length === 0 && !isInDoubt) return "was applied, but reported as failed";
  const failed = checks.find((check) => latest(timelines, check.key).version !== check.version);
  if (failed !== undefined) return `committed although ${failed.key} had changed`;
  const reads = booking.reads.map((key) => latest(timelines, key));
  const effects = evaluate(changes, (key) => latest(timelines, key));
  if ("outcome" in effects) return `committed instead of ${json(effects)}`;
  for (const [key, value] of effects.values) {
    const timeline = timelines.get(key) ?? [];
    timeline.push({ cell: value === null ? absent : { value, version }, writer: booking });
    timelines.set(key, timeline);
  }
  const expected = json({ outcome: "committed", version, sums: effects.sums, reads });
  const wrong = results.map(json).find((result) => result !== expected);
  return wrong && `returned ${wrong} instead of ${expected}`;
}

/** Returns the anomaly of a transaction that has no receipt, if any. */
function whyNotFailed(booking: Booking, timelines: Timelines): string | undefined {
  const { results, checks, changes } = booking;
  const [result] = results;
  if (result === undefined) return undefined;
  if (results.some(({ outcome }) => outcome === "committed")) return "is lost";
  const other = results.find((other) => json(other) !== json(result));
  if (other !== undefined) return `returned both ${json(result)} and ${json(other)}`;
  // Shards evaluate their parts at different times, so each key is considered separately.
  const isExplained = result.outcome === "check_failed"
    ? result.failedChecks.length > 0 && result.failedChecks.every((at) =>
      at in checks &&
      cellsDuring(booking, checks[at].key, timelines)
        .some(({ version }) => version !== checks[at].version)
    )
    : [...Map.groupBy(changes, ({ key }) => key)].some(([key, ofKey]) =>
      cellsDuring(booking, key, timelines)
        .some((cell) => json(evaluate(ofKey, () => cell)) === json(result))
    );
  return isExplained ? undefined : `returned ${json(result)}, which no committed value explains`;
}

/** Returns the states that a key may have had while a transaction was running. */
function cellsDuring({ startMs, endMs }: Booking, key: string, timelines: Timelines): Cell[] {
  const timeline = timelines.get(key) ?? [];
  const first = timeline.findLastIndex(({ writer }) => writer.endMs < startMs);
  const cells = timeline.slice(Math.max(first, 0))
    .filter(({ writer }) => writer.startMs <= endMs).map(({ cell }) => cell);
  return first < 0 ? [absent, ...cells] : cells;
}

function evaluate(
  changes: readonly Change[],
  before: (key: string) => Cell,
): { readonly values: Map<string, Cell["value"]>; readonly sums: number[] } | FailedChange {
  const values = new Map<string, Cell["value"]>();
  const sums: number[] = [];
  for (const change of changes) {
    const { key } = change;
    const { value: stored, version } = before(key);
    const value = values.has(key) ? values.get(key) ?? null : stored;
    switch (change.op) {
      case "add":
        if (typeof value === "string") return { outcome: "invalid", key };
        sums.push((value ?? 0) + change.amount);
        values.set(key, sums[sums.length - 1]);
        break;
      case "insert":
        if (version !== null) return { outcome: "condition_failed", current: version };
        values.set(key, change.value);
        break;
      case "swap":
        if (value !== change.from) return { outcome: "patch_failed", key, reason: reasonOf(value) };
        values.set(key, change.to);
        break;
      case "set":
        values.set(key, change.value);
        break;
      case "delete":
        values.set(key, null);
    }
  }
  return { values, sums };
}

function reasonOf(value: Cell["value"]): string {
  return value === null ? "absent" : typeof value === "string" ? "not_json" : "test_failed";
}

function latest(timelines: Timelines, key: string): Cell {
  return timelines.get(key)?.at(-1)?.cell ?? absent;
}

function json(value: unknown): string {
  return JSON.stringify(value);
}
