/**
 * The idle periods of a shard, in which horizons must not stop.
 *
 * While nothing is written, reads return a version near that of the last entry, however old it is. A client that got
 * it just before the next entry needs it for a whole retention period. So a horizon stays at the start of an idle
 * period until it can pass all of it. This keeps no dead data: no value ended within the period.
 *
 * @module
 */
import { MalformedBytesError, partitionPoint } from "../../../storage/env/mod.ts";
import { type Horizons, StorageError } from "../../../storage/mod.ts";
import { changesOf } from "../model/change_record.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Two versions with no entry between them. */
interface Span {
  readonly start: number;
  readonly end: number;
}

/** In a shorter pause, the closed version follows the clock. */
const lengthMicrosMin = 250_000;
const spanCountMax = 1_024;

/** The idle periods of one replica, oldest first. */
export class IdleSpans {
  #spans: Span[] = [];

  /** Records the versions of two consecutive entries, and forgets the periods that all horizons have passed. */
  add(start: number, end: number, horizons?: Horizons): void {
    if (start === 0 || end - start < lengthMicrosMin) return;
    const spans = this.#spans;
    const passed = horizons?.rules.reduce(
      (oldest, { version }) => Math.min(oldest, version),
      horizons.userVersion,
    ) ?? 0;
    while (spans.length > 0 && spans[0].end <= passed) spans.shift();
    spans.push({ start, end });
    if (spans.length <= spanCountMax) return;
    // Without the shortest one, versions lose the least of their retention.
    let shortest = 0;
    for (let at = 1; at < spans.length; at++) {
      if (lengthOf(spans[at]) < lengthOf(spans[shortest])) shortest = at;
    }
    spans.splice(shortest, 1);
  }

  /** Starts over after a restart or a snapshot, with the period in which the watermark may have stopped. */
  recover(
    store: Pick<ReadStore, "cursor">,
    { watermark, lastVersion }: { readonly watermark: number; readonly lastVersion: number },
  ): void {
    this.#spans = [];
    if (watermark === 0 || watermark >= lastVersion) return;
    try {
      for (const commit of changesOf(store, { after: watermark, through: lastVersion })) {
        if (commit !== undefined) return this.add(watermark, commit.version);
      }
    } catch (error) {
      // The first read or scrub that needs the damaged block reports it.
      if (!(error instanceof StorageError || error instanceof MalformedBytesError)) throw error;
    }
    this.add(watermark, lastVersion);
  }

  /** Returns the start of the idle period that contains a version, or else the version. */
  floor(version: number): number {
    const spans = this.#spans;
    const next = partitionPoint(spans, ({ end }) => end <= version);
    return next < spans.length ? Math.min(spans[next].start, version) : version;
  }
}

function lengthOf({ start, end }: Span): number {
  return end - start;
}
