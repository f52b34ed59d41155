/**
 * A {@linkcode ModelStore} that records its accesses.
 *
 * @module
 */
import { ModelStore } from "../../../support/sharding/model_store.ts";

/** Records reads in `seen` and writes in `set`, by tree key. */
export class RecordingStore extends ModelStore {
  /** `key` for a value, `start..end` for a range, `key..` and `key at version` for a key's past. */
  readonly seen: string[] = [];
  readonly set: string[] = [];
  /** Cursors that were closed. */
  closedCount = 0;

  override get(key: string, version: number) {
    this.seen.push(key);
    return super.get(key, version);
  }

  override entry(key: string, version: number) {
    this.seen.push(key);
    return super.entry(key, version);
  }

  override *versions(key: string, from: number) {
    this.seen.push(`${key}..`);
    try {
      for (const entry of super.versions(key, from)) {
        this.seen.push(`${key} at ${entry.version}`);
        yield entry;
      }
    } finally {
      this.closedCount++;
    }
  }

  override cursor(range: Parameters<ModelStore["cursor"]>[0]) {
    this.seen.push(`${range.start}..${range.end}`);
    return Object.assign(super.cursor(range), { close: () => void this.closedCount++ });
  }

  override write(...parameters: Parameters<ModelStore["write"]>): void {
    this.set.push(parameters[0]);
    super.write(...parameters);
  }
}
