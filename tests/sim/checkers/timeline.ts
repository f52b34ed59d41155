/**
 * Every commit over all lives of a node, and every expiry: a value expires at the version that it
 * names, unless something took its place before.
 *
 * @module
 */
import type { Commit } from "./history.ts";
import { Model, type ModelEntry } from "./model.ts";

/** A change of a key. */
export interface TimelineEvent {
  readonly key: string;
  readonly version: number;
  readonly kind: "set" | "delete" | "expire";
}

/** All commits of a node, in order. */
export class Timeline {
  readonly commits: Commit[] = [];
  /** The state after the last commit. */
  model: Model = new Model();
  readonly #events: TimelineEvent[] = [];
  #expiries: readonly TimelineEvent[] = [];
  #sorted: readonly TimelineEvent[] = [];

  /** Adds the commits of a life, and the state that it left behind. */
  add(commits: readonly Commit[], model: Model): void {
    for (const { version, changes } of commits) {
      for (const { key, kind } of changes) this.#events.push({ key, version, kind });
    }
    this.commits.push(...commits);
    this.model = model;
    this.#expiries = expiriesOf(model);
    this.#sorted = [...this.#expiries, ...this.#events]
      .sort((left, right) => left.version - right.version);
  }

  /** Number of values that have expired in place, or will. */
  get expiryCount(): number {
    return this.#expiries.length;
  }

  /** Returns what happened behind a version and up to another, oldest first. */
  between(behind: number, upTo: number): TimelineEvent[] {
    return this.#sorted.slice(countUpTo(this.#sorted, behind), countUpTo(this.#sorted, upTo));
  }

  /** Returns how many entries a key had behind a version and up to another. */
  entryCount(key: string, behind: number, upTo: number): number {
    let count = 0;
    let entry = this.model.entry(key, upTo);
    for (; entry !== undefined && entry.version > behind; entry = entry.before) count++;
    return count;
  }
}

/** Returns the version at which the value of an entry expired or will; undefined if it was replaced before. */
export function expiryIn(model: Model, key: string, entry: ModelEntry): number | undefined {
  const due = entry.value?.expiresAt;
  return due !== undefined && model.entry(key, due) === entry ? due : undefined;
}

function expiriesOf(model: Model): TimelineEvent[] {
  return model.keysEver().flatMap((key) => {
    const events: TimelineEvent[] = [];
    for (let entry = model.entry(key); entry !== undefined; entry = entry.before) {
      const version = expiryIn(model, key, entry);
      if (version !== undefined) events.push({ key, version, kind: "expire" });
    }
    return events;
  });
}

function countUpTo(events: readonly TimelineEvent[], version: number): number {
  let low = 0;
  let high = events.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (events[middle].version <= version) low = middle + 1;
    else high = middle;
  }
  return low;
}
