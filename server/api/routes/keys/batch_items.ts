/**
 * The items of a batch, as the stages of its route pass them on.
 *
 * @module
 */
import type { BatchOperation, BatchOperationResult, RequestIdentity } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Enqueue } from "../queues/queue_enqueue.ts";
import type { BatchBody } from "./batch_identity.ts";

/** An item of a batch: its operation, or why this node refuses it. */
export type Given = BatchOperation | Enqueue | RequestError;
/** The same for all items, with the operations ready to run. */
export type Asked = readonly (BatchOperation | RequestError)[];

/** Operations of a batch that run with one identity. */
export interface BatchPart {
  readonly operations: readonly BatchOperation[];
  readonly request: RequestIdentity | undefined;
  /** As in `BatchOptions`. */
  readonly positions?: readonly number[];
}

/** A batch with an idempotency key, and the stages of its route. */
export interface KeyedBatch {
  readonly body: BatchBody;
  readonly given: readonly Given[];
  readonly asked: Asked;
  readonly request: RequestIdentity;
  /** Parses and authorizes an item. */
  read(item: unknown): Given;
  /** Returns the operations with another identity. `some` limits that to the items that it does not refuse. */
  plan(request: RequestIdentity, some?: readonly Given[]): Promise<Asked> | Asked;
  run(part: BatchPart): Promise<readonly BatchOperationResult[]>;
}

/** The identities of a batch's operations. */
export interface Numbering {
  readonly asked: Asked;
  readonly request: RequestIdentity;
  /** The number of each item that counts, by its position. They rise with it. */
  readonly numbers: ReadonlyMap<number, number>;
}

/** Returns whether an item is accepted. */
export function isOperation<One>(one: One | RequestError): one is One {
  return !(one instanceof RequestError);
}
