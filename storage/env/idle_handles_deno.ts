/**
 * File handles between two asynchronous reads. Opening and closing one costs the thread more than the read does.
 *
 * @module
 */

/** Idle handles by file. Beyond their limit, those of the least recently read file are closed. */
export class IdleHandles<File> {
  /** Never holds an empty list. */
  readonly #byFile = new Map<File, Deno.FsFile[]>();
  count: number = 0;
  countMax: number;

  constructor(countMax: number) {
    this.countMax = countMax;
  }

  /** Removes and returns a handle of a file; undefined if it has none. */
  take(file: File): Deno.FsFile | undefined {
    const handles = this.#byFile.get(file);
    if (handles === undefined) return undefined;
    if (handles.length === 1) this.#byFile.delete(file);
    this.count--;
    return handles.pop();
  }

  add(file: File, handle: Deno.FsFile): void {
    const handles = this.#byFile.get(file) ?? [];
    handles.push(handle);
    this.#byFile.delete(file);
    this.#byFile.set(file, handles);
    this.count++;
    if (this.count <= this.countMax) return;
    const [oldest] = this.#byFile.keys();
    this.take(oldest)?.close();
  }

  /** Closes all handles of a file. */
  close(file: File): void {
    for (let handle = this.take(file); handle !== undefined; handle = this.take(file)) {
      handle.close();
    }
  }
}
