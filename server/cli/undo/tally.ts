/**
 * Totals of the writes that an undo has read, for its preview and its warnings.
 *
 * @module
 */
import { parseLabel, type Selection, type Write } from "./selection.ts";

/** The writes of one kind by one token. */
export interface WriteGroup {
  readonly op: Write["op"] | "undo";
  readonly token: string;
  readonly tokenName: string;
  readonly isSelected: boolean;
  count: number;
}

const groupCountMax = 1_000;

export class WriteTally {
  selectedCount = 0;
  /** The versions of the first and the last selected write. */
  first = Infinity;
  last = 0;
  /** Set if a matching write has exactly the version `since`, which is excluded. */
  hasWriteAtStart = false;
  /** The earliest `since` with which the same request has run. */
  earlierSince = Infinity;
  /** The version of the first write of an earlier run, which may have been interrupted. */
  firstReverted = Infinity;
  readonly #groups = new Map<string, WriteGroup>();
  readonly #selection: Selection;

  constructor(selection: Selection) {
    this.#selection = selection;
  }

  /** The writes of the period, the largest group first. */
  get groups(): readonly WriteGroup[] {
    return [...this.#groups.values()].sort((left, right) => right.count - left.count);
  }

  add(write: Write): void {
    const selection = this.#selection;
    const { version, token } = write;
    const undo = parseLabel(write.label);
    if (undo !== undefined && selection.isRepeatOf(undo)) {
      this.earlierSince = Math.min(this.earlierSince, undo.since);
    }
    if (undo !== undefined && selection.continues(undo)) {
      this.firstReverted = Math.min(this.firstReverted, version);
    }
    const isSelected = selection.matches(write);
    this.hasWriteAtStart ||= isSelected && version === selection.since;
    if (!selection.isInPeriod(write)) return;
    const op = undo === undefined ? write.op : "undo";
    const name = `${op} ${isSelected} ${token}`;
    const tokenName = selection.tokenNames.get(token) ?? token;
    const group = this.#groups.get(name) ?? { op, token, tokenName, isSelected, count: 0 };
    if (group.count++ === 0 && this.#groups.size < groupCountMax) this.#groups.set(name, group);
    if (!isSelected) return;
    this.selectedCount++;
    this.first = Math.min(this.first, version);
    this.last = Math.max(this.last, version);
  }
}
