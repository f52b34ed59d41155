/**
 * Counts and delays the table reads of a disk.
 *
 * @module
 */
import type { Disk } from "../../../storage/env/mod.ts";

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
        if (!stack.includes("merge/compaction.ts")) this.blocking.push(stack);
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

function stackNow(): string {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 30;
  const { stack = "" } = new Error();
  Error.stackTraceLimit = stackTraceLimit;
  return stack;
}
