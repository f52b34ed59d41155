/**
 * Totals of requests by token, operation and shape, for each of the last minutes.
 *
 * A full table keeps its costliest rows, and merges the others into wider ones. So no work is lost, and a client that
 * spreads its load over many shapes still stands out.
 *
 * A second instance has the totals by token and address. Its rows have the address in place of the operation, and no
 * shape, so that many addresses do not displace the shapes.
 *
 * @module
 */
import { widerPattern } from "./key_patterns.ts";

/** What the requests of a row have in common. On the wire between nodes, as are the following types. */
export type RowName = readonly [
  tokenId: string,
  tokenName: string,
  operation: string,
  pattern: string,
  detail: string,
];

/** A {@linkcode RowName} as JSON. Unlike a slice of a key, it keeps no request body in memory. */
export type RowId = string;

export interface Totals {
  cost: number;
  calls: number;
  timeMs: number;
  examined: number;
  bytes: number;
  refusals: number;
  /** The latest `WastefulQuery` as JSON, without its operands. */
  wasteful?: string;
}

export type Rows = readonly (readonly [RowId, Totals])[];

/** Stands for the names that a merged row has lost. */
export const other = "(other)";
export const rowCountMax = 512;
export const minuteMs = 60_000;
export const windowMsMax = 15 * minuteMs;

const keptCount = rowCountMax / 4;
/** Each merges rows of one token. */
const widenings: readonly ((name: RowName) => RowName)[] = [
  (
    [id, token, operation, pattern, detail],
  ) => [id, token, operation, widerPattern(pattern), detail],
  ([id, token, operation]) => [id, token, operation, "", other],
  ([id, token]) => [id, token, other, "", other],
];
const otherTokensId = rowId([other, other, other, "", other]);

export function rowId(name: RowName): RowId {
  return JSON.stringify(name);
}

export function rowName(id: RowId): RowName {
  return JSON.parse(id);
}

/** Adds up the rows that have the same ID. The costliest comes first. */
export function mergedRows(rows: Rows): Rows {
  const table = new Map<RowId, Totals>();
  for (const [id, totals] of rows) addTo(table, id, totals);
  return [...table].sort(byCost);
}

/** The statistics of one thread. Times are on its monotonic clock. */
export class RequestStatistics {
  readonly #minutes = new Map<number, Map<RowId, Totals>>();

  get isEmpty(): boolean {
    return this.#minutes.size === 0;
  }

  add(id: RowId, totals: Totals, nowMs: number): void {
    const minute = Math.floor(nowMs / minuteMs);
    let table = this.#minutes.get(minute);
    if (table === undefined) {
      for (const old of this.#minutes.keys()) {
        if (old < minute - windowMsMax / minuteMs) this.#minutes.delete(old);
      }
      this.#minutes.set(minute, table = new Map());
    }
    addTo(table, id, totals);
    if (table.size > rowCountMax) this.#minutes.set(minute, new Map(compacted([...table])));
  }

  /** Returns the rows of the minutes that overlap a window, of one token or of all. */
  recent(
    nowMs: number,
    { windowMs, tokenId }: { readonly windowMs: number; readonly tokenId?: string },
  ): Rows {
    const start = tokenId === undefined ? "" : `[${JSON.stringify(tokenId)},`;
    const rows = mergedRows(
      [...this.#minutes].filter(([minute]) => (minute + 1) * minuteMs > nowMs - windowMs)
        .flatMap(([, table]) => [...table].filter(([id]) => id.startsWith(start))),
    );
    return rows.length > rowCountMax ? compacted(rows) : rows;
  }

  /** Removes the rows whose key patterns name a prefix. */
  forget(prefix: string): void {
    for (const table of this.#minutes.values()) {
      for (const id of table.keys()) if (rowName(id)[3].includes(prefix)) table.delete(id);
    }
  }

  /** Empties the statistics of an HTTP worker, and returns them for `add` on the main thread. */
  take(): Rows {
    const rows = [...this.#minutes.values()].flatMap((table) => [...table]);
    this.#minutes.clear();
    return rows;
  }
}

/** Returns at most half a table of rows, with the same sums. */
function compacted(rows: Rows): Rows {
  const sorted = rows.toSorted(byCost);
  const kept = sorted.slice(0, keptCount);
  let rest: Rows = sorted.slice(keptCount);
  // Widening is slow, and cannot merge the only row of a token. Among thousands of tokens, most have one.
  const byToken = Map.groupBy(rest, ([id]) => id.slice(0, id.indexOf(",")));
  const single = new Set(byToken.values().flatMap((own) => own.length === 1 ? own : []));
  for (const [level, widen] of widenings.entries()) {
    const { alone = [], shared = [] } = Object.groupBy(
      rest,
      (row) => single.has(row) ? "alone" : "shared",
    );
    const widened = mergedRows(shared.map(([id, totals]) => [rowId(widen(rowName(id))), totals]));
    rest = [...alone, ...widened].sort(byCost);
    if (kept.length + rest.length <= 2 * keptCount) return mergedRows([...kept, ...rest]);
    const count = keptCount >> level + 1;
    kept.push(...rest.slice(0, count));
    rest = rest.slice(count);
  }
  return mergedRows([...kept, ...rest.map(([, totals]) => [otherTokensId, totals] as const)]);
}

function byCost(left: Rows[number], right: Rows[number]): number {
  return right[1].cost - left[1].cost;
}

function addTo(table: Map<RowId, Totals>, id: RowId, totals: Totals): void {
  const sums = table.get(id);
  if (sums === undefined) return void table.set(id, { ...totals });
  sums.cost += totals.cost;
  sums.calls += totals.calls;
  sums.timeMs += totals.timeMs;
  sums.examined += totals.examined;
  sums.bytes += totals.bytes;
  sums.refusals += totals.refusals;
  if (totals.wasteful !== undefined) sums.wasteful = totals.wasteful;
}
