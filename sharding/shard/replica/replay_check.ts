/**
 * Decides which eventual reads a replica can answer before it has caught up (`consensus/group/catch_up.ts`).
 *
 * After a restart, the log may end with entries that are not known to be committed. Without a quorum that lasts, so
 * only reads of the keys that these entries write are refused.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/mod.ts";
import { ByteReader, MalformedBytesError } from "../../../storage/env/mod.ts";
import type { KeyRange, ReadScope } from "../api/database.ts";
import { decodeCommand, footprint } from "../commands/command.ts";
import { entryHeaderSizeBytes } from "../commands/entry_header.ts";
import { contains } from "../commands/range_check.ts";

/** The catch-up of a group's member. */
export interface ReplayProgress {
  readonly isDone: boolean;
  unapplied(): readonly { readonly kind: string; readonly payload: Uint8Array }[] | undefined;
}

interface Writes {
  readonly keys: Set<string>;
  readonly ranges: KeyRange[];
}

/** Commands that change no value. */
const neutralKinds: ReadonlySet<string> = new Set(["advance", "build", "claim", "retention"]);

/** Checks reads against the unapplied end of one replica's log. */
export class ReplayCheck {
  readonly #progress: ReplayProgress;
  readonly #replica: { readonly appliedIndex: number };
  #cached: { readonly appliedIndex: number; readonly writes: Writes | undefined } | undefined;

  constructor(progress: ReplayProgress, replica: { readonly appliedIndex: number }) {
    this.#progress = progress;
    this.#replica = replica;
  }

  get isDone(): boolean {
    return this.#progress.isDone;
  }

  /** Tells whether the replica knows the keys of a read. @param key The only key that is read. */
  knows({ keys, range = {} }: ReadScope, key?: string): boolean {
    if (this.#progress.isDone) {
      this.#cached = undefined;
      return true;
    }
    const { appliedIndex } = this.#replica;
    if (this.#cached?.appliedIndex !== appliedIndex) {
      this.#cached = { appliedIndex, writes: this.#readWrites() };
    }
    const { writes } = this.#cached;
    if (writes === undefined) return false;
    const named = key === undefined ? keys : [key];
    if (named !== undefined) {
      return !named.some((one) =>
        writes.keys.has(one) || writes.ranges.some((written) => contains(written, one))
      );
    }
    return !writes.keys.values().some((written) => contains(range, written)) &&
      !writes.ranges.some((written) => overlap(written, range));
  }

  /** Returns undefined if any key may be written. */
  #readWrites(): Writes | undefined {
    const writes: Writes = { keys: new Set(), ranges: [] };
    try {
      const entries = this.#progress.unapplied();
      if (entries === undefined) return undefined;
      for (const { kind, payload } of entries) {
        if (kind !== "command") continue;
        for (const reader = new ByteReader(payload, entryHeaderSizeBytes); reader.remaining > 0;) {
          const bytes = reader.bytes(reader.u32());
          const { command } = decodeCommand(bytes, 0, bytes.length);
          if (neutralKinds.has(command.kind)) continue;
          const { writes: keys, range } = footprint(command);
          // Such as the commit of a prepared transaction, or an import.
          if (keys.length === 0 && range === undefined) return undefined;
          for (const key of keys) writes.keys.add(key);
          if (range !== undefined) writes.ranges.push(range);
        }
      }
    } catch (error) {
      if (error instanceof ConsensusError || error instanceof MalformedBytesError) return undefined;
      throw error;
    }
    return writes;
  }
}

function overlap(left: KeyRange, right: KeyRange): boolean {
  return contains(left, right.start ?? "") || contains(right, left.start ?? "");
}
