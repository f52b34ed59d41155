/**
 * Counts the work of simulated nodes, in which no time passes otherwise.
 *
 * @module
 */
import { Engine } from "../../storage/engine.ts";
import { VisibleCursor } from "../../storage/reads/visible_cursor.ts";

/** Each entry also counts as this many bytes, so that small ones are not free. */
const entrySizeBytes = 256;

/** Opening a cursor takes as long as this many bytes. */
const seekSizeBytes = 4_096;

/** Observes the storage engine and the JSON parser of this isolate, until it is disposed. */
export class WorkCounter implements Disposable {
  /** The entries that were looked up or written, and the text that was parsed. */
  totalBytes = 0;
  onWork: ((sizeBytes: number) => void) | undefined;
  readonly #restorers = new DisposableStack();

  constructor() {
    const engine = Engine.prototype;
    for (const name of ["write", "writeLate"] as const) {
      this.#observe(
        engine,
        name,
        ([key, , , , start, end]) => entrySizeBytes + key.length + end - start,
      );
    }
    // A lookup returns a view, so the size of a value counts only once it is parsed or written.
    for (const name of ["getOr", "locate", "entry"] as const) {
      this.#observe(engine, name, () => entrySizeBytes);
    }
    this.#observe(engine, "cursor", () => seekSizeBytes);
    this.#observe(VisibleCursor.prototype, "next", () => entrySizeBytes);
    this.#observe(JSON, "parse", ([text]) => String(text).length);
  }

  [Symbol.dispose](): void {
    this.#restorers.dispose();
  }

  #observe<Name extends string, Owner extends Record<Name, (...args: never[]) => unknown>>(
    owner: Owner,
    name: Name,
    sizeOf: (args: Parameters<Owner[Name]>) => number,
  ): void {
    const original = owner[name];
    const count = (sizeBytes: number): void => {
      this.totalBytes += sizeBytes;
      this.onWork?.(sizeBytes);
    };
    owner[name] = new Proxy(original, {
      apply(method, self, args): unknown {
        count(sizeOf(args as Parameters<Owner[Name]>));
        return Reflect.apply(method, self, args);
      },
    });
    this.#restorers.defer(() => owner[name] = original);
  }
}
