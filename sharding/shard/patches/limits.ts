/**
 * Limits of patches, and the error that ends one.
 *
 * The limits decide the results of replicated commands: never change them, or the way in which work is counted.
 *
 * @module
 */
import type { PatchFailure } from "../model/patch_failure.ts";

/** Most operations of a JSON Patch. */
export const patchOperationCountMax = 10_000;

/** Most arrays and objects around a value, in a patched document before and after each operation. */
export const patchDepthMax = 64;

/** Most work of one command in one shard: the bytes that it scans, and `memberWorkBytes` for each member indexed. */
export const patchWorkBytesMax = 67_108_864;
export const memberWorkBytes = 32;
const stepWorkBytes = 32_768;

/** A patch that cannot be applied. The message is stored in idempotency records: never reword one. */
export class PatchError extends Error {
  override readonly name = "PatchError";
  readonly reason: PatchFailure["reason"];
  operation: PatchFailure["operation"];

  constructor(reason: PatchFailure["reason"], message: string) {
    super(message);
    this.reason = reason;
  }
}

/** The work that is left to the patches of one command. */
export class PatchBudget {
  #spentBytes = 0;
  #pausedAtBytes = 0;

  /** Returns true if the caller should yield. */
  isPauseDue(): boolean {
    if (this.#spentBytes - this.#pausedAtBytes < stepWorkBytes) return false;
    this.#pausedAtBytes = this.#spentBytes;
    return true;
  }

  /** @throws {PatchError} */
  spend(sizeBytes: number): void {
    this.#spentBytes += sizeBytes;
    if (this.#spentBytes <= patchWorkBytesMax) return;
    throw new PatchError("too_much_work", `the work exceeds ${patchWorkBytesMax} bytes`);
  }
}

/** Returns the error for a document that is nested too deeply. */
export function tooDeep(): PatchError {
  return new PatchError("too_deep", `the document nests deeper than ${patchDepthMax}`);
}

/** @throws {PatchError} if a document exceeds the size limit of values. */
export function checkSize(sizeBytes: number, sizeBytesMax: number): void {
  if (sizeBytes <= sizeBytesMax) return;
  throw new PatchError("too_large", `the document would exceed ${sizeBytesMax} bytes`);
}
