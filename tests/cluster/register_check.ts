/**
 * Tells whether what clients were told of one register can be put in one order that agrees with real
 * time: linearizability of reads, writes, compare and set, and deletes whose values are unique.
 *
 * The search is Wing and Gong's, with Lowe's memory of what was tried: operations are taken one after
 * the other, each only while nothing that ended before it began is left, and a set of operations taken
 * that led nowhere with a value is not tried again.
 *
 * What is unknown may have happened or not. An unknown write that nobody read is left out, since no
 * other answer needs it; one that was read happened before the first reader of it was answered.
 *
 * Source: G. Lowe, "Testing for linearizability" (2017). The simulator has a checker of its own, written
 * apart from this one.
 *
 * @module
 */
import type { RegisterEvent } from "./chaos_clients.ts";

interface Operation {
  readonly event: RegisterEvent;
  readonly startMs: number;
  readonly endMs: number;
}

/**
 * Operations that must have happened, in order of their starts, and operations that may have. The
 * latter never end.
 */
interface Operations {
  readonly required: readonly Operation[];
  readonly optional: readonly Operation[];
}

type Value = string | undefined;

/** Steps of a search before it gives up with an error. */
const stepCountMax = 20_000_000;

/**
 * Returns why the events of one key cannot be linearized; undefined where they can.
 *
 * @param events In any order. The register is empty at first.
 * @throws where the search takes too long.
 */
export function whyNotLinearizable(events: readonly RegisterEvent[]): string | undefined {
  const operations = operationsOf(events);
  const order = new Search(operations).run();
  if (order === undefined) return undefined;
  const { required } = operations;
  // A value may stem from a write that is long past, or was refused.
  const near = required.slice(Math.max(0, order - 4), order + 12).map(({ event }) => event);
  const value = valueOf(required[order].event);
  const shown = events
    .filter((event) => near.includes(event) || (value !== undefined && valueOf(event) === value))
    .sort((left, right) => left.startMs - right.startMs);
  const lines = shown.map((event) =>
    `${event.startMs.toFixed(1)}-${event.endMs.toFixed(1)} client ${event.client} ` +
    `${event.outcome} ${JSON.stringify(event.operation)}`
  );
  return `${events[0]?.key} is not linearizable about\n${lines.join("\n")}`;
}

function valueOf({ operation }: RegisterEvent): Value {
  if (operation.kind === "delete") return undefined;
  return operation.kind === "cas" ? operation.to : operation.value;
}

function operationsOf(events: readonly RegisterEvent[]): Operations {
  const required: Operation[] = [];
  const optional: Operation[] = [];
  const observedMs = observations(events);
  for (const event of [...events].sort((left, right) => left.startMs - right.startMs)) {
    const { operation, outcome, startMs } = event;
    if (outcome === "done") required.push({ event, startMs, endMs: event.endMs });
    if (outcome !== "unknown" || operation.kind === "read") continue;
    if (operation.kind === "delete") {
      optional.push({ event, startMs, endMs: Infinity });
      continue;
    }
    const endMs = observedMs.get(operation.kind === "cas" ? operation.to : operation.value);
    if (endMs !== undefined) required.push({ event, startMs, endMs });
  }
  return { required, optional };
}

/** Returns by when each value was there, for those that anything needs. */
function observations(events: readonly RegisterEvent[]): Map<string, number> {
  const observedMs = new Map<string, number>();
  const open: { readonly value: string; readonly endMs: number }[] = [];
  for (const { operation, outcome, endMs } of events) {
    if (outcome !== "done") continue;
    if (operation.kind === "read" && operation.value !== undefined) {
      open.push({ value: operation.value, endMs });
    }
    if (operation.kind === "cas") open.push({ value: operation.from, endMs });
  }
  const unknownFrom = new Map<string, string>();
  for (const { operation, outcome } of events) {
    if (outcome === "unknown" && operation.kind === "cas") {
      unknownFrom.set(operation.to, operation.from);
    }
  }
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const { value, endMs } = next;
    if (endMs >= (observedMs.get(value) ?? Infinity)) continue;
    observedMs.set(value, endMs);
    // What an unknown compare and set that was read expects was there before.
    const from = unknownFrom.get(value);
    if (from !== undefined) open.push({ value: from, endMs });
  }
  return observedMs;
}

/** Applies an operation: what the register holds then; `impossible` where it does not fit. */
const impossible = Symbol("impossible");
function applied({ operation }: RegisterEvent, value: Value): Value | typeof impossible {
  switch (operation.kind) {
    case "read":
      return operation.value === value ? value : impossible;
    case "write":
      return operation.value;
    case "delete":
      return undefined;
    case "cas":
      return operation.from === value ? operation.to : impossible;
  }
}

interface Frame {
  /** The place among the required, or -1 for an optional one. */
  readonly taken: number;
  readonly before: Value;
}

class Search {
  readonly #required: readonly Operation[];
  readonly #optional: readonly Operation[];
  readonly #isTaken: Uint8Array;
  readonly #tried = new Set<string>();
  /** All before it are taken. */
  #first = 0;
  /** Optional ones are deletes, one like the other: so many of them are taken, oldest first. */
  #optionalCount = 0;
  #furthest = 0;
  /** The last one that is taken. */
  #highest = -1;

  constructor({ required, optional }: Operations) {
    this.#required = required;
    this.#optional = optional;
    this.#isTaken = new Uint8Array(required.length);
  }

  /** Returns undefined where there is an order, else how far any came. */
  run(): number | undefined {
    const stack: Frame[] = [];
    let value: Value = undefined;
    for (let steps = 0; this.#first < this.#required.length; steps++) {
      if (steps > stepCountMax) throw new Error("Cannot judge: the search takes too long");
      const found = this.#candidate(value);
      if (found !== undefined) {
        stack.push({ taken: found.at, before: value });
        this.#take(found.at);
        value = found.value;
        continue;
      }
      const last = stack.pop();
      if (last === undefined) return this.#furthest;
      this.#giveBack(last.taken);
      value = last.before;
    }
    return undefined;
  }

  /** Finds an operation that may come now and leads to what was not tried. */
  #candidate(value: Value): { at: number; value: Value } | undefined {
    let earliestEndMs = Infinity;
    for (let at = this.#first; at < this.#required.length; at++) {
      if (this.#isTaken[at] === 1) continue;
      const operation = this.#required[at];
      // They are in order of their beginnings: no later one may come first either.
      if (operation.startMs > earliestEndMs) break;
      const next = applied(operation.event, value);
      if (next !== impossible && this.#isNew(at, next)) return { at, value: next };
      if (operation.endMs < earliestEndMs) earliestEndMs = operation.endMs;
    }
    const removal = this.#optional.at(this.#optionalCount);
    const isOpen = removal !== undefined && removal.startMs <= earliestEndMs;
    if (isOpen && value !== undefined && this.#isNew(-1, undefined)) {
      return { at: -1, value: undefined };
    }
    return undefined;
  }

  /** Notes that an operation is taken with this value behind it; tells whether it is the first time. */
  #isNew(at: number, value: Value): boolean {
    if (at >= 0) this.#isTaken[at] = 1;
    let open = this.#first;
    while (open < this.#isTaken.length && this.#isTaken[open] === 1) open++;
    const end = Math.max(this.#highest, at) + 1;
    const window = open < end ? this.#isTaken.subarray(open, end).join("") : "";
    if (at >= 0) this.#isTaken[at] = 0;
    const count = this.#optionalCount + (at < 0 ? 1 : 0);
    const key = `${open}:${window}:${count}:${value ?? ""}`;
    if (this.#tried.has(key)) return false;
    this.#tried.add(key);
    return true;
  }

  #take(at: number): void {
    if (at < 0) {
      this.#optionalCount++;
      return;
    }
    this.#isTaken[at] = 1;
    if (at > this.#highest) this.#highest = at;
    while (this.#first < this.#isTaken.length && this.#isTaken[this.#first] === 1) this.#first++;
    if (this.#first > this.#furthest) this.#furthest = this.#first;
  }

  #giveBack(at: number): void {
    if (at < 0) {
      this.#optionalCount--;
      return;
    }
    this.#isTaken[at] = 0;
    if (at < this.#first) this.#first = at;
    while (this.#highest >= 0 && this.#isTaken[this.#highest] === 0) this.#highest--;
  }
}
