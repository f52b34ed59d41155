/**
 * An archive in memory whose listings take no longer as it grows. A standby lists a week's log every second.
 *
 * @module
 */
import type {
  ListOptions,
  ObjectStore,
  StoredObject,
} from "../../../storage/archive/object_store.ts";

/** Keeps its objects in the order of their names. */
export class SortedStore implements ObjectStore {
  readonly #objects: { readonly name: string; readonly bytes: Uint8Array }[] = [];

  put(name: string, bytes: Uint8Array): Promise<void> {
    const at = this.#seek(name);
    this.#objects.splice(at, this.#objects[at]?.name === name ? 1 : 0, {
      name,
      bytes: bytes.slice(),
    });
    return Promise.resolve();
  }

  get(name: string): Promise<Uint8Array | undefined> {
    const found = this.#objects.at(this.#seek(name));
    return Promise.resolve(found?.name === name ? found.bytes.slice() : undefined);
  }

  list(prefix: string, { after = "" }: ListOptions = {}): Promise<readonly StoredObject[]> {
    const start = Math.max(this.#seek(prefix), this.#seek(`${after}\0`));
    const found = this.#objects.slice(start, this.#seek(`${prefix}\uffff`));
    return Promise.resolve(found.map(({ name, bytes }) => ({ name, sizeBytes: bytes.length })));
  }

  delete(name: string): Promise<void> {
    const at = this.#seek(name);
    if (this.#objects[at]?.name === name) this.#objects.splice(at, 1);
    return Promise.resolve();
  }

  /** Returns the position of the first object at or after a name. */
  #seek(name: string): number {
    let [low, high] = [0, this.#objects.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#objects[middle].name < name) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
