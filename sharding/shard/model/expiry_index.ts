/**
 * The index of expiries: an entry for each value that expires, in the order of the versions at which
 * they do.
 *
 * A value that expires needs no command for it. Its envelope names the version `due`, from which on no
 * reader sees it, and VACUUM drops it like a value that was deleted at `due`. So an expiry is an event
 * without a record: watches find it here. All replicas have the same true expiries up to their last version,
 * so each watch hears of the same expiries at the same versions, on any node and after any restart.
 *
 * ```
 * tree key: "e" | due, 8 bytes big-endian | user key
 * value:    nothing
 * ```
 *
 * A later write of the key leaves its old entry alone, so that a put stays a blind write. So an entry
 * only says that the key may have expired; `hasExpired` asks the value. VACUUM drops the entries
 * for which the answer can only be no (`storage/compaction/obsolete_expiries.ts`).
 *
 * An entry may go once the horizon of change records has passed `due`, since no watch begins before
 * that. The value stays as long as a reader or a watch may ask for a version before `due`: it is kept
 * by the horizon of its key, like every old version.
 *
 * Invariant: a value that a command writes expires after the command's version. So once a version is
 * applied, the index names all that has expired up to it.
 *
 * @module
 */
import { MalformedBytesError, type Steps } from "../../../storage/env/mod.ts";
import {
  type Drop,
  dueOf,
  EntryKind,
  expirySpace,
  hiddenThrough,
  type ReadTask,
  userTreeKey,
} from "../../../storage/mod.ts";
import { type Change, ChangeKind } from "./change_record.ts";
import { versionCharacters } from "./key_codec.ts";
import type { ReadStore, StoreCursor } from "./replica_store.ts";
import { decodeTombstone, valueExpiry } from "./value.ts";

const versionSizeBytes = 8;
const expirySpaceEnd = String.fromCharCode(expirySpace.charCodeAt(0) + 1);

/** Returns the tree key of the index entry of a user key that expires. */
export function expiryTreeKey(due: number, key: string): string {
  return expirySpace + versionCharacters(due) + key;
}

/** Returns the expiry and the user key that an entry of the index names. @throws {MalformedBytesError} */
export function parseExpiryKey(indexKey: string): { due: number; key: string } {
  const keyStart = expirySpace.length + versionSizeBytes;
  if (indexKey[0] !== expirySpace || indexKey.length <= keyStart) {
    throw new MalformedBytesError(`Invalid expiry index entry: ${indexKey.length} bytes`);
  }
  return { due: dueOf(indexKey), key: indexKey.slice(keyStart) };
}

/** Tells whether a key had a value that expired at a version, and was neither replaced nor dropped before. */
export function hasExpired(
  store: Pick<ReadStore, "entry">,
  key: string,
  due: number,
  drops: readonly Drop[] = [],
): boolean {
  const treeKey = userTreeKey(key);
  const entry = store.entry(treeKey, due);
  if (entry === undefined || entry.version <= hiddenThrough(drops, treeKey, due - 1)) return false;
  const { kind, source, valueStart, valueEnd } = entry;
  if (kind === EntryKind.value) return valueExpiry(source, valueStart, valueEnd) === due;
  // Older programs wrote a tombstone and a change record when a key had expired.
  return entry.version === due && decodeTombstone(source, valueStart, valueEnd).isExpired;
}

/** A walk over the index, version by version. */
export class ExpiryWalk implements Disposable {
  /** The version at which the next keys may expire; `Infinity` at the end. */
  due = Infinity;
  readonly #cursor: StoreCursor;
  #key = "";

  /**
   * @param options.after The first version that is left out.
   * @param options.version The version at which the index is read.
   * @param task Makes the walk non-blocking. Call `ready` first, and `takeInSteps` instead of `take`.
   * @throws {StorageError} So do all steps.
   */
  constructor(
    store: Pick<ReadStore, "cursor">,
    { after, version }: { readonly after: number; readonly version: number },
    task?: ReadTask,
  ) {
    const start = expiryTreeKey(after + 1, "");
    this.#cursor = store.cursor({ start, end: expirySpaceEnd, version, task });
    this.#look();
  }

  /** Returns the keys that may expire at `due`, and goes on to the next version. */
  take(): Change[] {
    const { due } = this;
    const changes: Change[] = [];
    while (this.due === due) {
      changes.push({ key: this.#key, kind: ChangeKind.expire });
      this.#cursor.next();
      this.#look();
    }
    return changes;
  }

  /** Pauses until `due` is known. */
  *ready(): Steps {
    while (this.#cursor.isPaused) {
      yield;
      this.#cursor.resume();
      this.#look();
    }
  }

  /** As `take`, with pauses for the disk. */
  *takeInSteps(): Steps<Change[]> {
    const { due } = this;
    let changes: Change[] = [];
    while (this.due === due) {
      changes = changes.concat(this.take());
      yield* this.ready();
    }
    return changes;
  }

  [Symbol.dispose](): void {
    this.#cursor.close();
  }

  #look(): void {
    if (!this.#cursor.isValid) this.due = Infinity;
    else ({ due: this.due, key: this.#key } = parseExpiryKey(this.#cursor.key));
  }
}

/** Returns the first version after another at which a key may expire; `Infinity` if none does. */
export function nextDue(
  store: Pick<ReadStore, "cursor">,
  range: { readonly after: number; readonly version: number },
): number {
  using walk = new ExpiryWalk(store, range);
  return walk.due;
}
