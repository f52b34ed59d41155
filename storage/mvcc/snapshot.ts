/**
 * The snapshots in use. A snapshot keeps its version readable until its holder releases it or an
 * operator ends it.
 *
 * The registry only knows the snapshots. The code that moves a horizon asks for the oldest one
 * first. Kind and owner tell an operator what holds VACUUM back.
 *
 * A snapshot of a range under one retention rule is **narrow**: it holds back the horizon of that
 * rule and not the watermark. All others hold back every horizon of their range. When the rule of a
 * narrow snapshot is gone, the snapshot holds back the watermark from then on; it ends if the
 * watermark has already passed it.
 *
 * @module
 */
import { invariant } from "../env/mod.ts";
import { touchesPrefix, type TreeRange } from "./retention.ts";
import { type VersionLink, VersionList } from "./version_list.ts";

/** The description of a snapshot. */
export interface SnapshotHolder {
  /** Unique while the process runs. */
  readonly id: number;
  readonly version: number;
  /** The sort of reader, such as `cursor` or `backup`. */
  readonly kind: string;
  readonly owner: string;
  /** The start, in milliseconds of the monotonic clock. */
  readonly heldSinceMs: number;
  /** The tree keys that are read; undefined for all. */
  readonly range?: TreeRange;
  /** True if one retention rule applies to the whole range: the watermark may pass. */
  readonly isNarrow: boolean;
}

/** A request for a snapshot. */
export interface HoldRequest extends Omit<SnapshotHolder, "id" | "heldSinceMs" | "isNarrow"> {
  /** Set by a reader of change records. Its snapshot is never narrow. */
  readonly readsChanges?: boolean;
  /** Called once when the snapshot is ended, but not by `release()`. */
  onEnded?(): void;
}

/** A version that stays readable. */
export interface Snapshot extends SnapshotHolder {
  /** True once the snapshot was ended: later reads may be refused. */
  readonly isEnded: boolean;
  /** Releases the snapshot. Harmless when repeated. */
  release(): void;
}

interface Held {
  holder: SnapshotHolder;
  readonly onEnded: (() => void) | undefined;
  /** The holder's handle. It has no getter: an object literal with one takes microseconds to create. */
  readonly snapshot: { isEnded: boolean };
}

/** All snapshots of one tree. */
export class SnapshotRegistry {
  readonly #held = new Map<number, VersionLink<Held>>();
  /** A follower reports its oldest snapshot in every heartbeat response, and each page cursor holds one. */
  readonly #byVersion = new VersionList<Held>();
  #lastId = 0;
  /** The oldest version of all snapshots that are not narrow; undefined if it is not known. */
  #oldest: number | undefined = Infinity;

  /** Takes a snapshot. The caller has checked that its version is readable. */
  hold(request: HoldRequest, options: { heldSinceMs: number; isNarrow: boolean }): Snapshot {
    const { version, kind, owner, range } = request;
    invariant(
      Number.isSafeInteger(version) && version >= 0,
      () => `A version is a safe integer: ${version}`,
    );
    const { heldSinceMs, isNarrow } = options;
    const id = ++this.#lastId;
    const holder: SnapshotHolder = { id, version, kind, owner, heldSinceMs, range, isNarrow };
    const onEnded = request.onEnded?.bind(request);
    const release = () => void this.#remove(id);
    const snapshot = {
      id,
      version,
      kind,
      owner,
      heldSinceMs,
      range,
      isNarrow,
      isEnded: false,
      release,
    };
    this.#held.set(id, this.#byVersion.add({ holder, onEnded, snapshot }, version));
    if (!isNarrow && this.#oldest !== undefined) this.#oldest = Math.min(this.#oldest, version);
    return snapshot;
  }

  /** Ends a snapshot and tells its holder. Returns false if there is none. */
  end(id: number): boolean {
    const held = this.#remove(id);
    if (held === undefined) return false;
    held.snapshot.isEnded = true;
    held.onEnded?.();
    return true;
  }

  /**
   * Reviews the narrow snapshots after a change of rules. One whose version is no longer kept ends.
   * One without a rule for its range holds back the watermark from now on.
   */
  review(now: {
    horizonOver(range: TreeRange): number;
    isCovered(range: TreeRange): boolean;
  }): void {
    for (const { item: held } of [...this.#held.values()]) {
      const { id, version, range, isNarrow } = held.holder;
      if (!isNarrow || range === undefined) continue;
      if (version < now.horizonOver(range)) {
        this.end(id);
      } else if (!now.isCovered(range)) {
        held.holder = { ...held.holder, isNarrow: false };
        this.#oldest = undefined;
      }
    }
  }

  /** Returns the oldest version that holds back the watermark, or undefined. */
  oldestVersion(): number | undefined {
    this.#oldest ??= this.#byVersion.oldestVersionOf(({ holder }) => !holder.isNarrow);
    return this.#oldest === Infinity ? undefined : this.#oldest;
  }

  /** Returns the oldest version that is held of a tree key with a prefix, or undefined. */
  oldestVersionIn(prefix: string): number | undefined {
    const oldest = this.#byVersion.oldestVersionOf(({ holder: { range } }) =>
      range === undefined || touchesPrefix(range, prefix)
    );
    return oldest === Infinity ? undefined : oldest;
  }

  /** Returns all snapshots, oldest version first. */
  holders(): SnapshotHolder[] {
    return [...this.#held.values()].map(({ item }) => item.holder).sort((left, right) =>
      left.version - right.version || left.id - right.id
    );
  }

  #remove(id: number): Held | undefined {
    const link = this.#held.get(id);
    if (link === undefined) return undefined;
    this.#held.delete(id);
    this.#byVersion.remove(link);
    if (this.#oldest === link.version) this.#oldest = undefined;
    return link.item;
  }
}
