/**
 * Counts and delays the table reads of a disk.
 *
 * @module
 */
import type { Disk } from "../../../storage/env/mod.ts";

const isInCompaction = passesThrough("storage/merge/compaction.ts");

/** The reads of the tables that are opened after its creation. */
export class TableReads {
  /** The stack of each synchronous read. Compactions are excluded, because a node runs them in a worker. */
  blocking: string[] = [];
  asyncCount = 0;
  asyncBytes = 0;
  inFlightCountMax = 0;
  /** Runs during each asynchronous read. */
  delay: () => Promise<unknown> = () => new Promise((resolve) => setImmediate(resolve));
  #inFlightCount = 0;

  constructor(disk: Disk) {
    const open = disk.open.bind(disk);
    disk.open = (...options) => {
      const file = open(...options);
      if (!file.path.endsWith(".sst")) return file;
      const readSync = file.readSync.bind(file);
      file.readSync = (target, position) => {
        const stack = stackNow();
        if (!isInCompaction(stack)) this.blocking.push(stack);
        return readSync(target, position);
      };
      file.read = async (target, position) => {
        this.asyncCount++;
        this.asyncBytes += target.length;
        this.inFlightCountMax = Math.max(this.inFlightCountMax, ++this.#inFlightCount);
        await this.delay().finally(() => this.#inFlightCount--);
        return readSync(target, position);
      };
      return file;
    };
  }

  reset(): void {
    this.blocking = [];
    this.asyncCount = this.asyncBytes = this.inFlightCountMax = 0;
  }
}

/**
 * Returns a test of whether a stack has a frame in any of some source files or folders. It throws for a path that
 * does not exist, which would otherwise match nothing and let a test pass.
 */
export function passesThrough(...paths: string[]): (stack: string) => boolean {
  const urls = paths.map((path) => new URL(`../../../${path}`, import.meta.url));
  for (const url of urls) Deno.statSync(url);
  return (stack) => urls.some(({ href }) => stack.includes(href));
}

/** Returns the whole current stack. */
export function stackNow(): string {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = Infinity;
  const { stack = "" } = new Error();
  Error.stackTraceLimit = stackTraceLimit;
  return stack;
}
