/**
 * Detects a clone: another cluster that runs on copies of this cluster's disks, and writes to the same timeline.
 *
 * After a full restart, a cluster cannot know whether it is the copy, so it watches the timeline before it writes.
 * A running archiver keeps checking, because a copy may have started while this cluster could not reach the archive.
 *
 * @module
 */
import { listLogAfter, segmentName } from "../../../storage/mod.ts";
import type { TimelineContext } from "./archive_context.ts";
import { staleListingMsMax } from "./coverage.ts";

/** The duration of the startup watch. It exceeds the interval between the segments of an idle cluster. */
const watchMs = 70_000;
const checkIntervalMs = 30_000;

/** Watches for new segments while this cluster writes none to the timeline. */
export class StartupWatch {
  readonly #context: TimelineContext;
  readonly #after: number;
  readonly #seenNames = new Set<string>();
  #start: { readonly version: number; readonly atMs: number } | undefined;

  /** @param after No higher version was issued before the restart. */
  constructor(context: TimelineContext, after: number) {
    this.#context = context;
    this.#after = after;
  }

  /** Lists the log once. @throws {ArchiveError} */
  async poll(): Promise<"undecided" | "alone" | "cloned"> {
    const { clock, replica } = this.#context;
    const added = (await listLogAfter(this.#context, this.#after)).segments
      .filter((segment) => !this.#seenNames.has(segmentName(segment)));
    for (const segment of added) this.#seenNames.add(segmentName(segment));
    if (this.#start === undefined) {
      this.#start = { version: replica.versionNow, atMs: clock.monotonicMs() };
      return "undecided";
    }
    const { version, atMs } = this.#start;
    const elapsedMs = clock.monotonicMs() - atMs;
    // An old segment that appears early may be this cluster's own, which a stale listing had omitted.
    if (added.some(({ to }) => to > version || elapsedMs >= staleListingMsMax)) return "cloned";
    return elapsedMs < watchMs ? "undecided" : "alone";
  }
}

/** Checks periodically that every new segment in the timeline is this archiver's. */
export class WriterCheck {
  readonly #context: TimelineContext;
  #checkedAtMs = -Infinity;
  #checkedThrough: number;
  /** The ends of the segments that this archiver has sent since the last check. */
  #ownEnds = new Set<number>();
  #toleratesOthers: boolean;

  /** @param isTakeover The previous archiver may still be uploading, so the first check accepts any segment. */
  constructor(
    context: TimelineContext,
    { position, isTakeover }: { readonly position: number; readonly isTakeover: boolean },
  ) {
    this.#context = context;
    this.#checkedThrough = position;
    this.#toleratesOthers = isTakeover;
  }

  /** Records that the log up to a version is this cluster's. */
  markChecked(version: number): void {
    this.#checkedAtMs = this.#context.clock.monotonicMs();
    this.#checkedThrough = version;
  }

  /** Called before each attempt to upload a segment. @throws {ArchiveError} */
  async isOnlyWriter(next: { readonly from: number; readonly to: number }): Promise<boolean> {
    this.#ownEnds.add(next.to);
    if (this.#context.clock.monotonicMs() - this.#checkedAtMs < checkIntervalMs) return true;
    // Ends are compared instead of names, because a consolidated segment ends where its last part did.
    const { segments } = await listLogAfter(this.#context, this.#checkedThrough);
    const ends = segments.map(({ to }) => to);
    if (!this.#toleratesOthers && ends.some((end) => !this.#ownEnds.has(end))) return false;
    this.#toleratesOthers = false;
    this.#ownEnds = new Set([next.to]);
    this.markChecked(Math.max(next.from, ...ends));
    return true;
  }
}
