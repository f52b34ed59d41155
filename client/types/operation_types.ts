/**
 * The types of the operations in batches and transactions. They all derive from `KeyOperations` and `QueueOperations`.
 *
 * @module
 */
import type { Duration, Key } from "./key_types.ts";
import type { Cancelling, Enqueuing } from "./queue_types.ts";
import type { ArithmeticOptions, Expiring, Merging, Storing } from "./write_types.ts";

/** A value as the HTTP API shows it. */
export interface Body {
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string;
}

/** A value and its lifetime. */
export interface Content extends Body {
  readonly expiresAt: string | null;
  readonly lease?: string;
}

type None = Record<never, never>;
type Operand = { readonly value: unknown };

/** For each write of a key: the options that callers pass, and the fields that carry its argument. */
interface KeyOperations {
  set: { options: Storing; argument: Body };
  delete: { options: None; argument: None };
  add: { options: ArithmeticOptions; argument: Operand };
  min: { options: ArithmeticOptions; argument: Operand };
  max: { options: ArithmeticOptions; argument: Operand };
  append: { options: Expiring; argument: Body };
  touch: { options: None; argument: { readonly ttl: Duration } };
  merge: { options: Merging; argument: Operand };
  patch: { options: Expiring; argument: Operand };
}

/** The same for each write of a queue. */
interface QueueOperations {
  enqueue: { options: Enqueuing; argument: Body };
  cancel: { options: Cancelling; argument: { readonly jobId: string } };
  ack: { options: None; argument: { readonly id: string } };
}

type Operations = KeyOperations & QueueOperations;

export type KeyOp = keyof KeyOperations;
export type QueueOp = keyof QueueOperations;
export type Op = KeyOp | QueueOp;

export type OptionsOf<Name extends Op> = Operations[Name]["options"];
export type ArgumentOf<Name extends Op> = Operations[Name]["argument"];

/** The options as a request has them. */
export type FieldsOf<Name extends Op> = {
  readonly [Option in keyof OptionsOf<Name>]: Option extends "lease" ? string
    : OptionsOf<Name>[Option];
};

/** The conditions of an operation in a batch. */
export interface Preconditions {
  readonly ifMatch?: string | null;
  readonly ifNoneMatch?: string;
}

/** A write of a key as the HTTP API receives it. */
export type KeyMutation<Name extends KeyOp = KeyOp> = {
  [One in Name]: { readonly op: One; readonly key: string } & ArgumentOf<One> & FieldsOf<One>;
}[Name];

/** A write of a queue as the HTTP API receives it. */
export type QueueMutation<Name extends QueueOp = QueueOp> = {
  [One in Name]: { readonly op: One; readonly queue: string } & ArgumentOf<One> & FieldsOf<One>;
}[Name];

export type Mutation = KeyMutation | QueueMutation;

/** A write before it is encoded. `key` is its key or queue, which may have a schema, and `given` its argument. */
export type Write<Name extends Op = Op> = {
  [One in Name]:
    & { readonly op: One; readonly key: Key; readonly given?: unknown }
    & FieldsOf<One>
    & Preconditions;
}[Name];

/** A read or a write before it is encoded. */
export type Operation = Write | { readonly op: "get"; readonly key: Key };
