/**
 * Hash aggregation: counts, sums and extremes for each combination of group values.
 *
 * Each step fills a table and returns its state, and the query merges those states into a table of its own. Merging is
 * associative and commutative, so the result depends on neither the plan nor the number of shards.
 *
 * @module
 */
import { StepMeter, type Steps } from "../../../storage/env/mod.ts";
import { compareValues, type FieldValue } from "../documents/fields.ts";
import type { Totals } from "../documents/language.ts";
import type {
  MeasureState,
  Operand,
  SumState,
  TotalsFailure,
  TotalsRow,
  TotalsState,
} from "../api/totals_state.ts";
import { compareNumbers, ExactSum } from "./exact_sum.ts";
import type { FieldScanner } from "./field_scanner.ts";

/** What one match contributes. */
export interface TotalsInput {
  /** For each field of `groupBy`, its distinct values, or only null. */
  readonly groupValues: readonly (readonly FieldValue[])[];
  /** For each of `measures`, every value of its field, with the stored digits and with repeated array elements. */
  readonly operands: readonly (readonly Operand[])[];
}

type Accumulator = ExactSum | Operand | null;

interface Group {
  readonly values: readonly FieldValue[];
  count: number;
  readonly measures: Accumulator[];
}

/** Most groups of a query. */
export const groupCountMax = 10_000;
/** Most bytes of the values and totals of all groups. */
const tableSizeBytesMax = 16_777_216;
const measureSizeBytes = 64;

/** The groups of a step or of a query. */
export class TotalsTable {
  readonly totals: Totals;
  /** Numbers the group values, so that the key of a group is one character per field however long they are. */
  readonly #codes = new Map<FieldValue, string>();
  readonly #groups = new Map<FieldValue, Group>();
  readonly #meter = new StepMeter();
  /** Set if there are no group fields. */
  readonly #onlyGroup: Group | undefined;
  #sizeBytes = 0;
  failure: TotalsFailure | undefined;

  constructor(totals: Totals) {
    this.totals = totals;
    // As in SQL, totals without groups have one row even if nothing matches.
    if (totals.groupBy.length === 0) this.#onlyGroup = this.#groupOf([]);
  }

  get groupCount(): number {
    return this.#groups.size;
  }

  /** Estimated memory of the values and totals. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get state(): TotalsState {
    if (this.failure !== undefined) return { rows: [], failure: this.failure };
    const rows = [...this.#groups.values()].map(({ values, count, measures }): TotalsRow => [
      values,
      count,
      measures.map((one) => one instanceof ExactSum ? one.state : one),
    ]);
    return { rows };
  }

  /** Returns the state with its rows in the order of their values. */
  sorted(): TotalsState {
    const { state } = this;
    const rows = state.rows.toSorted(([left], [right]) => {
      const at = left.findIndex((value, place) => value !== right[place]);
      return at < 0 ? 0 : compareValues(left[at], right[at]);
    });
    return { ...state, rows };
  }

  /** Adds a match to the group of each combination of its values. */
  *add({ groupValues, operands }: TotalsInput): Steps {
    const count = combinationCount(groupValues);
    if (count > groupCountMax) this.failure ??= { limit: "groups" };
    // The operands are reduced once, so long arrays in both roles do not multiply.
    const own = this.#newMeasures();
    for (let place = 0; place < own.length; place++) {
      for (const operand of operands[place]) {
        const sum = own[place];
        if (!(sum instanceof ExactSum)) own[place] = this.#extreme(place, sum, operand);
        else if (typeof operand !== "string") sum.add(operand);
        if (this.#meter.isDue()) yield;
      }
    }
    for (let number = 0; number < count && this.failure === undefined; number++) {
      let rest = number;
      const values = groupValues.map((all) => {
        const value = all[rest % all.length];
        rest = Math.floor(rest / all.length);
        return value;
      });
      this.#addTo(this.#groupOf(values), 1, own);
      if (this.#meter.isDue()) yield;
    }
  }

  /** As `add`, without pauses, for a match that has one value in each group field and few operands. */
  addToOneGroup({ groupValues, operands }: TotalsInput): void {
    const group = this.#onlyGroup ??
      this.#groupOf(groupValues.map((values) => values[0]));
    const { measures } = group;
    group.count++;
    for (let place = 0; place < measures.length; place++) {
      this.#sizeBytes -= lengthOf(measures[place]);
      for (let at = 0; at < operands[place].length; at++) {
        const operand = operands[place][at];
        const own = measures[place];
        if (!(own instanceof ExactSum)) measures[place] = this.#extreme(place, own, operand);
        else if (typeof operand !== "string") own.add(operand);
      }
      this.#sizeBytes += lengthOf(measures[place]);
    }
    this.#checkSize();
  }

  /** As `add`, if the table is a single sum or mean and the match has one short term. Otherwise returns false. */
  addTerm(scanner: FieldScanner): boolean {
    const group = this.#onlyGroup;
    const sum = group?.measures[0];
    if (group?.measures.length !== 1 || !(sum instanceof ExactSum)) return false;
    const term = scanner.onlyNumberOf(this.totals.measures[0].field);
    if (term === undefined) return false;
    const { placeCount } = sum;
    sum.add(term);
    group.count++;
    this.#sizeBytes += sum.placeCount - placeCount;
    return true;
  }

  /** Adds the state of another table for the same totals. */
  merge({ rows, failure }: TotalsState): void {
    this.failure ??= failure;
    for (const [values, count, measures] of rows) {
      if (this.failure !== undefined) return;
      const own = measures.map((one) => isSumState(one) ? ExactSum.of(one) : one);
      this.#addTo(this.#groupOf(values), count, own);
    }
  }

  #newMeasures(): Accumulator[] {
    return this.totals.measures.map(({ kind }) =>
      kind === "sum" || kind === "avg" ? new ExactSum() : null
    );
  }

  #keyOf(values: readonly FieldValue[]): FieldValue {
    // With thousands of groups, lookups take most of the time, so a single field needs only one.
    if (values.length === 1) return values[0];
    let key = "";
    for (const value of values) {
      let code = this.#codes.get(value);
      // The limits on groups and their fields keep the codes below 2^16.
      if (code === undefined) this.#codes.set(value, code = String.fromCharCode(this.#codes.size));
      key += code;
    }
    return key;
  }

  #groupOf(values: readonly FieldValue[]): Group {
    const key = this.#keyOf(values);
    let group = this.#groups.get(key);
    if (group !== undefined) return group;
    this.#groups.set(key, group = { values, count: 0, measures: this.#newMeasures() });
    this.#sizeBytes += measureSizeBytes * group.measures.length;
    for (const value of values) if (typeof value === "string") this.#sizeBytes += value.length;
    return group;
  }

  #addTo(group: Group, count: number, added: readonly Accumulator[]): void {
    const { measures } = group;
    group.count += count;
    for (let place = 0; place < measures.length; place++) {
      const [own, other] = [measures[place], added[place]];
      if (other === null) continue;
      this.#sizeBytes -= lengthOf(own);
      if (own instanceof ExactSum) own.merge(other as ExactSum);
      else measures[place] = this.#extreme(place, own, other as Operand);
      this.#sizeBytes += lengthOf(measures[place]);
    }
    this.#checkSize();
  }

  #checkSize(): void {
    if (this.#groups.size > groupCountMax || this.#sizeBytes > tableSizeBytesMax) {
      this.failure ??= { limit: "groups" };
    }
  }

  /** A number displaces any text, so a stray "n/a" does not hide the extremes of a numeric field. */
  #extreme(place: number, kept: Operand | null, other: Operand): Operand {
    if (kept === null) return other;
    const isMin = this.totals.measures[place].kind === "min";
    if (typeof kept === "string") {
      return typeof other !== "string" || (other < kept) === isMin ? other : kept;
    }
    return typeof other !== "string" && (compareNumbers(other, kept) < 0) === isMin ? other : kept;
  }
}

/** Returns the number of groups to which a match belongs. */
export function combinationCount(groupValues: TotalsInput["groupValues"]): number {
  return groupValues.reduce((count, values) => count * values.length, 1);
}

/** Tells the state of a `sum` or an `avg` from an extreme. */
export function isSumState(state: MeasureState): state is SumState {
  return Array.isArray(state);
}

function lengthOf(accumulator: Accumulator): number {
  if (accumulator === null || typeof accumulator === "number") return 0;
  if (typeof accumulator === "string") return accumulator.length;
  return accumulator instanceof ExactSum ? accumulator.placeCount : accumulator.digits.length;
}
