/**
 * An open file of a simulated disk.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { DiskError, invariant } from "../../../storage/env/mod.ts";
import type { DiskFile, OpenMode } from "../../../storage/env/mod.ts";
import { failure } from "./disk_faults.ts";
import type { DiskOperation, FaultRule, OperationKind } from "./disk_faults.ts";
import type { DiskChange } from "./disk_image.ts";
import type { FileNode } from "./disk_nodes.ts";

/** The disk of a file. */
export interface SimDiskHost {
  readonly image: { readonly changeCount: number };
  /** Counts an operation, and says which rule makes it go wrong. */
  begin(
    kind: OperationKind,
    path: string,
    options?: { isDeferred?: boolean },
  ): { operation: DiskOperation; rule: FaultRule | undefined };
  /** Makes a change of the image. */
  change(change: DiskChange): void;
  /** Lets an asynchronous operation take its time. */
  pass(operation: DiskOperation): Promise<void>;
  /** Returns how many of the bytes still fit. */
  roomFor(growthBytes: number): number;
  readonly truncatedFiles: ReadonlySet<number>;
  readonly isFullLate: boolean;
  readonly capacityBytes: number;
  usedBytes(): number;
  linkCountOf(number: number): number;
}

/** A {@linkcode DiskFile} of a simulated disk. */
export class SimDiskFile implements DiskFile {
  readonly path: string;
  readonly #disk: SimDiskHost;
  readonly #node: FileNode;
  readonly #isReadOnly: boolean;
  readonly #onClose: () => void;
  /** It was created, and no sync has succeeded yet. */
  #isNew: boolean;
  #isClosed = false;
  #pendingCount = 0;

  constructor(
    given: {
      disk: SimDiskHost;
      node: FileNode;
      path: string;
      mode: OpenMode;
      onClose: () => void;
    },
  ) {
    this.path = given.path;
    this.#disk = given.disk;
    this.#node = given.node;
    this.#isReadOnly = given.mode === "read";
    this.#isNew = given.mode === "create";
    this.#onClose = given.onClose;
  }

  readSync(target: Uint8Array, position: number): number {
    this.#checkOpen();
    return this.#copy(target, position, this.#disk.begin("read", this.path, { isDeferred: true }));
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    this.#checkOpen();
    const begun = this.#disk.begin("read", this.path, { isDeferred: true });
    await this.#wait(() => this.#disk.pass(begun.operation));
    return this.#copy(target, position, begun);
  }

  #copy(
    target: Uint8Array,
    position: number,
    { operation, rule }: { operation: DiskOperation; rule: FaultRule | undefined },
  ): number {
    const isTruncated = this.#disk.truncatedFiles.has(this.#node.number);
    invariant(!isTruncated, () => `Nothing reads ${this.path} after its gradual removal`);
    if (rule !== undefined && rule.effect !== "flip") throw failure(operation, rule);
    const content = this.#node.current.view();
    const count = Math.max(0, Math.min(target.length, content.length - position));
    target.set(content.subarray(position, position + count));
    // The bit follows from the operation's number, so that a run can be repeated.
    if (rule !== undefined && count > 0) {
      target[(operation.number * 7_919) % count] ^= 1 << (operation.number % 8);
    }
    return count;
  }

  writeSync(source: Uint8Array, position: number): void {
    this.#checkOpen();
    this.#land({ bytes: source.slice(), position, ...this.#beginWrite() });
  }

  async write(source: Uint8Array, position: number): Promise<void> {
    this.#checkOpen();
    const begun = this.#beginWrite();
    const bytes = source.slice();
    await this.#wait(async () => {
      try {
        this.#land({ bytes, position, ...begun });
      } finally {
        await this.#disk.pass(begun.operation);
      }
    });
    const isSame = Buffer.compare(source, bytes) === 0;
    invariant(isSame, () => `What is written to ${this.path} does not change meanwhile`);
  }

  async sync(): Promise<void> {
    this.#checkOpen();
    const { operation, rule } = this.#disk.begin("sync", this.path, { isDeferred: true });
    const upTo = this.#disk.image.changeCount;
    await this.#wait(() => this.#disk.pass(operation));
    const file = this.#node.number;
    const { isFullLate, capacityBytes } = this.#disk;
    const isFull = this.#isNew && isFullLate && this.#disk.usedBytes() > capacityBytes;
    this.#disk.change({ kind: "sync", file, upTo, isFailed: rule !== undefined || isFull });
    if (rule !== undefined) throw failure(operation, rule);
    if (isFull) throw new DiskError("disk_full", `Cannot sync ${this.path}: no room`);
    this.#isNew = false;
  }

  sizeBytes(): number {
    this.#checkOpen();
    return this.#node.current.sizeBytes;
  }

  peek(target: Uint8Array, position: number): number {
    const bytes = this.#node.current.view().subarray(position, position + target.length);
    target.set(bytes);
    return bytes.length;
  }

  linkCount(): number {
    return this.#disk.linkCountOf(this.#node.number);
  }

  close(): void {
    this.#checkOpen();
    invariant(this.#pendingCount === 0, `Nothing is in flight when ${this.path} is closed`);
    this.#isClosed = true;
    this.#onClose();
  }

  /** Truncates in two steps, so that a crash can fall between them. It is no operation, and never fails. */
  async closeRemoved(): Promise<void> {
    this.#checkOpen();
    const file = this.#node.number;
    const sizes = this.linkCount() === 0 ? [this.#node.current.sizeBytes >>> 1, 0] : [];
    for (const sizeBytes of sizes) {
      await this.#wait(() => this.#disk.pass({ number: 0, kind: "remove", path: this.path }));
      this.#disk.change({ kind: "resize", file, sizeBytes });
    }
    this.close();
  }

  #beginWrite(): { operation: DiskOperation; rule: FaultRule | undefined } {
    if (this.#isReadOnly) {
      throw new DiskError("io", `Cannot write ${this.path}: it was opened for reading`);
    }
    return this.#disk.begin("write", this.path, { isDeferred: true });
  }

  /** Writes what a rule and the room left allow, and throws where that is not all. */
  #land(
    given: {
      bytes: Uint8Array;
      position: number;
      operation: DiskOperation;
      rule: FaultRule | undefined;
    },
  ): void {
    const { bytes, position, operation, rule } = given;
    const growthBytes = Math.max(0, position + bytes.length - this.#node.writtenEnd);
    const isRoomAssumed = this.#isNew && this.#disk.isFullLate;
    const roomBytes = isRoomAssumed ? growthBytes : this.#disk.roomFor(growthBytes);
    let landed = bytes.length - (growthBytes - roomBytes);
    // A write that fails has written a part: how much follows from the operation's number.
    if (rule !== undefined) landed = Math.min(landed, (operation.number * 31) % bytes.length);
    if (landed > 0) {
      const part = bytes.subarray(0, landed);
      this.#disk.change({ kind: "write", file: this.#node.number, position, bytes: part });
    }
    if (rule !== undefined) throw failure(operation, rule);
    if (roomBytes < growthBytes) {
      throw new DiskError(
        "disk_full",
        `Cannot write ${this.path}: no room for ${growthBytes} bytes`,
      );
    }
  }

  async #wait(run: () => Promise<void>): Promise<void> {
    this.#pendingCount++;
    try {
      await run();
    } finally {
      this.#pendingCount--;
    }
  }

  #checkOpen(): void {
    invariant(!this.#isClosed, () => `${this.path} is open`);
  }
}
