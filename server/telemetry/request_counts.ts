/**
 * The counters of request handling. Every thread has all of them, and HTTP workers report them to the main thread as
 * a whole, so a new counter needs no further code.
 *
 * @module
 */
import { QueueCounts } from "./queue_counts.ts";

/** Counters by group. In `/metrics`, the group is the first word of the name. */
export class RequestCounts {
  readonly http = { rateRefusedCount: 0 };
  readonly role = { refusalCount: 0 };
  readonly admission = {
    /** Waits in a queue that have ended, and their total time. */
    waitCount: 0,
    waitMs: 0,
    shedCount: 0,
    /** Queued requests whose client disconnected. */
    abandonedCount: 0,
  };
  readonly queue: QueueCounts = new QueueCounts();
  /** Completed reads and writes, with each operation of a batch. Only the dashboard shows them. */
  readonly data = { readCount: 0, writeCount: 0 };
}

/** Adds all counters of `source` to `target`, and resets them. @returns `target`. */
export function moveCounts<
  Counts extends { [Group in keyof Counts]: Record<keyof Counts[Group], number> },
>(source: Counts, target: Counts): Counts {
  for (const group in source) {
    const from: Record<string, number> = source[group];
    const to: Record<string, number> = target[group];
    for (const name in from) {
      to[name] += from[name];
      from[name] = 0;
    }
  }
  return target;
}

/** The counters of a metric catalog that HTTP workers would count without reporting them. */
export type Unreported<Catalog> = {
  [Path in keyof Catalog]: Catalog[Path] extends readonly ["counter", ...unknown[]]
    ? Exclude<Path & `${"http" | "admission"}_${string}`, PathOf<"http"> | PathOf<"admission">>
    : never;
}[keyof Catalog];

/** The paths that `metricsText` gives to the counters of a group. */
type PathOf<Group extends keyof RequestCounts> = `${Group}_${
  SnakeCase<WithUnit<keyof RequestCounts[Group]>>
}`;

type WithUnit<Name> = Name extends `${infer Noun}${"Ms" | "Micros"}` ? `${Noun}Seconds`
  : Name extends `${infer Stem}yCount` ? `${Stem}${"ies" | "ys"}`
  : Name extends `${infer Noun}Count` ? `${Noun}${"" | "s" | "es"}`
  : Name;

type SnakeCase<Name> = Name extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `_${Lowercase<First>}`}${SnakeCase<Rest>}`
  : "";
