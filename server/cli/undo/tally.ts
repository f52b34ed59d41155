/**
 * Totals of the writes that an undo has read, for its preview and its warnings.
 *
 * @module
 */
import { parseLabel, type Selection, timeOf, type Write } from "./selection.ts";

/** The writes of one kind by one token. */
export interface WriteGroup {
  readonly op: Write["op"] | "undo";
  /** Set for received writes. */
  readonly cluster: string | undefined;
  readonly token: string;
  readonly tokenName: string;
  readonly isSelected: boolean;
  count: number;
}

const groupCountMax = 1_000;

export class WriteTally {
  selectedCount = 0;
  /** The times of the first and the last selected write, at their sites. */
  first = Infinity;
  last = 0;
  /** The version of the last commit with a selected write. */
  lastCommit = 0;
  /** The writes of other sites from before the period that arrived after its start, and those sites. */
  lateCount = 0;
  readonly lateSites = new Set<string>();
  /** The sites of the writes that are not selected, but may stand for selected ones. */
  readonly ambiguousSites = new Set<string>();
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

  /** Counts a write if it is late. One that has lost a conflict is counted in no other way. */
  addIfLate(write: Write): void {
    if (write.cluster === undefined || !this.#selection.isLate(write)) return;
    this.lateCount++;
    this.lateSites.add(write.cluster);
  }

  add(write: Write): void {
    const selection = this.#selection;
    const { version, token, cluster } = write;
    const time = timeOf(write);
    const undo = parseLabel(write.label);
    if (undo !== undefined && selection.isRepeatOf(undo)) {
      this.earlierSince = Math.min(this.earlierSince, undo.since);
    }
    if (undo !== undefined && selection.continues(undo)) {
      this.firstReverted = Math.min(this.firstReverted, time);
    }
    const isSelected = selection.matches(write);
    this.hasWriteAtStart ||= isSelected && time === selection.since;
    this.addIfLate(write);
    if (cluster !== undefined && !selection.has(write) && selection.isAmbiguous(write)) {
      this.ambiguousSites.add(cluster);
    }
    if (!selection.isInPeriod(write)) return;
    const op = undo === undefined ? write.op : "undo";
    const name = `${op} ${isSelected} ${cluster ?? ""} ${token}`;
    const tokenName = selection.tokenNames.get(token) ?? token;
    const group = this.#groups.get(name) ?? { op, cluster, token, tokenName, isSelected, count: 0 };
    if (group.count++ === 0 && this.#groups.size < groupCountMax) this.#groups.set(name, group);
    if (!isSelected) return;
    this.selectedCount++;
    this.first = Math.min(this.first, time);
    this.last = Math.max(this.last, time);
    this.lastCommit = Math.max(this.lastCommit, version);
  }
}
