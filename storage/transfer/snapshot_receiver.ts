/**
 * Receives the snapshot of another node's tree, and puts it in the place of this tree.
 *
 * 1. The head lists the tables; each is written to a file of its own (`snapshot_parts.ts`), in pieces as
 *    they come, and synced when it is complete.
 * 2. Every checksum of every part is checked.
 * 3. The parts get table numbers of this tree, above all others and in their own order, and are renamed.
 *    They keep their seeds, so no byte of them changes.
 * 4. One version edit removes all old tables, adds the new ones and sets the applied state. It makes the
 *    snapshot durable, and is the one step in which the tree becomes another.
 *
 * | a crash after | leaves | and the next open |
 * | --- | --- | --- |
 * | 1, 2 | parts | removes them |
 * | a part of 3 | parts, and tables that no manifest names | removes both |
 * | 4 | the new tree, and perhaps tables of the old one | removes those |
 *
 * One snapshot is received at a time. The next one uses the parts of one that was broken off: all of
 * them if the head is the same, else the complete parts that the new head lists as well.
 *
 * Invariants:
 *
 *  1. A failure before the edit leaves the tree as it was.
 *  2. No two steps of writing, installing and removing overlap.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { AppliedState } from "../mvcc/applied_state.ts";
import { decodeHead, type SnapshotHead } from "./engine_snapshot.ts";
import { invariant, sumBy } from "../env/mod.ts";
import { asStorageError, isSyncFailure, StorageError } from "../model/errors.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { incomingName, IncomingPart } from "../lsm/snapshot_parts.ts";
import type { Tree } from "../lsm/tree.ts";
import type { TreeChange } from "../lsm/tree_files.ts";

/** A snapshot that is being received. One call at a time. */
export interface EngineSnapshotSink {
  /** The state that the tree will have. */
  readonly applied: AppliedState;
  /** Bytes of each part that are there already. */
  readonly received: readonly number[];
  /**
   * Adds bytes after those of a part.
   *
   * @param bytes Not to be changed until it resolves.
   * @throws {StorageError} `disk_full`, `io`: nothing was added, it may be called again; `corruption`
   * if the part has no room for them; `closed`, also after the snapshot was given up.
   */
  write(part: number, bytes: Uint8Array): Promise<void>;
  /**
   * Checks everything and replaces the tree, in one durable step. Nothing may be applied meanwhile.
   * Open cursors go on with the old tree; holds are ended.
   *
   * @throws {StorageError} `corruption` for a part that is incomplete or damaged: it has to be sent
   * again; `disk_full`, `io`; `sync_failed`: the state of the disk is unknown; `closed`.
   */
  install(): Promise<void>;
  /** Gives the snapshot up and removes its parts. Harmless the second time, and after `install`. */
  abort(): Promise<void>;
}

interface Incoming {
  readonly headBytes: Uint8Array;
  readonly head: SnapshotHead;
  /** One for each table, in order. */
  readonly parts: readonly IncomingPart[];
  state: "open" | "installing" | "over";
}

const reportMs = 10_000;

export class SnapshotReceiver {
  readonly #tree: Tree;
  readonly #replaceBy: (makeChange: () => TreeChange) => Promise<void>;
  #incoming: Incoming | undefined;
  #fileCount = 0;
  /** Resolves when no step is running. */
  #tail: Promise<void> = Promise.resolve();

  /** @param replaceBy Installs a change that replaces the tree, while nothing else works on it. */
  constructor(tree: Tree, replaceBy: (makeChange: () => TreeChange) => Promise<void>) {
    this.#tree = tree;
    this.#replaceBy = replaceBy;
  }

  receive(headBytes: Uint8Array): EngineSnapshotSink {
    const head = decodeHead(headBytes);
    const before = this.#incoming;
    invariant(
      before?.state !== "installing",
      "Nothing is received while a snapshot is installed",
    );
    const usable = usableParts(before, headBytes);
    const parts = head.tables.map(({ meta }) => {
      const part = usable.get(meta.number);
      const isSame = part !== undefined && JSON.stringify(part.meta) === JSON.stringify(meta);
      return isSame ? part : this.#partOf(meta);
    });
    this.#checkRoom(parts);
    const incoming: Incoming = { headBytes, head, parts, state: "open" };
    this.#incoming = incoming;
    if (before !== undefined) {
      before.state = "over";
      const unused = before.parts.filter((part) => !parts.includes(part));
      this.#tail = this.#tail.then(() => unused.forEach((part) => part.remove()));
    }
    const isOpen = () => incoming.state === "open";
    return {
      applied: head.applied,
      get received() {
        return parts.map(({ receivedBytes }) => receivedBytes);
      },
      write: (part, bytes) => this.#whileOpen(incoming, () => parts[part].write(bytes, isOpen)),
      install: () => this.#whileOpen(incoming, () => this.#install(incoming)),
      abort: () =>
        this.#enqueue(() => {
          // Otherwise the parts are installed, or the next snapshot uses them.
          if (isOpen()) { for (const part of parts) part.remove(); }
          incoming.state = "over";
        }),
    };
  }

  /** Waits for the running step, and closes the files; the next open of the tree removes them. */
  async stop(): Promise<void> {
    await this.#tail;
    for (const part of this.#incoming?.parts ?? []) part.close();
  }

  #partOf(meta: TableMeta): IncomingPart {
    const path = `${this.#tree.directory}/${incomingName(++this.#fileCount)}`;
    return new IncomingPart(this.#tree, { meta, path });
  }

  #checkRoom(parts: readonly IncomingPart[]): void {
    const { disk, directory } = this.#tree;
    const missingBytes = sumBy(parts, ({ meta, receivedBytes }) => meta.sizeBytes - receivedBytes);
    const freeBytes = disk.freeSpaceBytes(directory) ?? Infinity;
    if (freeBytes >= missingBytes) return;
    const message = `Cannot receive ${missingBytes} bytes: ${freeBytes} are free in ${directory}`;
    throw new StorageError("disk_full", message);
  }

  /** Runs a step once those before it have ended. */
  #enqueue(step: () => void | Promise<void>): Promise<void> {
    const done = this.#tail.then(step);
    this.#tail = done.catch(() => {});
    return done;
  }

  /** Runs a step of a snapshot that was not given up. */
  #whileOpen(incoming: Incoming, step: () => Promise<void>): Promise<void> {
    const { lifecycle } = this.#tree;
    return this.#enqueue(async () => {
      lifecycle.check();
      if (incoming.state !== "open") {
        const message =
          "Cannot continue the snapshot transfer: it was aborted or already installed";
        throw new StorageError("closed", message);
      }
      try {
        await step();
      } catch (error) {
        if (isSyncFailure(error)) lifecycle.fail(error);
        throw error;
      }
    });
  }

  async #install(incoming: Incoming): Promise<void> {
    incoming.state = "installing";
    try {
      for (const { isComplete, path, receivedBytes, meta } of incoming.parts) {
        if (isComplete) continue;
        const message =
          `Cannot install ${path}: it has ${receivedBytes} bytes, want ${meta.sizeBytes}`;
        throw new StorageError("corruption", message);
      }
      await this.#check(incoming.parts);
      await this.#replaceBy(() => {
        // Once parts are renamed there is nothing to go on with.
        incoming.state = "over";
        return this.#changeBy(incoming);
      });
    } finally {
      if (incoming.state === "installing") incoming.state = "open";
    }
  }

  /** Verifies the checksums of all parts. That reads all data again, so it logs its progress. */
  async #check(parts: readonly IncomingPart[]): Promise<void> {
    const { clock, directory, lifecycle, logger } = this.#tree;
    const totalBytes = sumBy(parts, ({ meta }) => meta.sizeBytes);
    let doneBytes = 0;
    let reportedAtMs = clock.monotonicMs();
    for (const part of parts) {
      lifecycle.check();
      await part.check();
      doneBytes += part.meta.sizeBytes;
      if (clock.monotonicMs() - reportedAtMs < reportMs) continue;
      reportedAtMs = clock.monotonicMs();
      logger.log("info", "snapshot_check_progress", { directory, doneBytes, totalBytes });
    }
  }

  /** Gives the parts their names as tables, and returns the change that puts them into the tree. */
  #changeBy({ head, parts }: Incoming): TreeChange {
    const { disk, files } = this.#tree;
    const metas = head.tables.map(({ meta }) => meta);
    const above = metas.reduce((last, { number, seed }) => Math.max(last, number, seed), 0);
    const count = Math.max(1, metas.length);
    const first = files.reserveTableNumbers(count, { above });
    // The order of numbers stays: in level 0 a larger one is newer.
    const order = metas.map(({ number }) => number).sort((left, right) => left - right);
    const added = head.tables.map(({ level, meta }) => {
      const number = first + order.indexOf(meta.number);
      return { level, meta: { ...meta, number } };
    });
    try {
      for (const [slot, { meta }] of added.entries()) {
        disk.rename(parts[slot].path, files.pathOf(meta.number));
      }
    } catch (error) {
      for (const part of parts) part.remove();
      files.removeTables(first, count);
      throw asStorageError(error);
    }
    return {
      applied: head.applied,
      removed: files.tables.map(({ level, meta: { number } }) => ({ level, number })),
      added,
      pointers: files.pointers.map((_, level) => ({ level, key: "" })),
    };
  }
}

/** Returns the parts of a snapshot that serve for another head, by their table numbers. */
function usableParts(
  incoming: Incoming | undefined,
  headBytes: Uint8Array,
): Map<number, IncomingPart> {
  if (incoming === undefined || incoming.state === "over") return new Map();
  const isSame = Buffer.compare(headBytes, incoming.headBytes) === 0;
  const usable = incoming.parts.filter(({ isComplete }) => isSame || isComplete);
  return new Map(usable.map((part) => [part.meta.number, part]));
}
