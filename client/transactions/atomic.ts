/**
 * Builds one request to `/v1/txn`, for `atomic()`, `transaction()` and conditional writes.
 *
 * @module
 */
import { invalidCall, withChecks } from "../arguments/checked_calls.ts";
import { atomicSignatures } from "../arguments/signatures.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError, appliedError, asConflict } from "../core/errors.ts";
import { fenceCheckOf } from "../locks/lock_fence.ts";
import type { KeyOp, QueueMutation, Write } from "../types/operation_types.ts";
import { forEachKeyOp } from "../keys/operations.ts";
import { ackOf, cancelOf, enqueueOf } from "../queues/queue.ts";
import { addedJobsOf, type Enqueued } from "../queues/queue_calls.ts";
import { Delivery } from "../queues/queue_delivery.ts";
import { conditionsOf } from "../queries/range.ts";
import { checkStored, isPredicted, needsLaterCheck } from "../schemas/schema_checks.ts";
import { CommitEncoder } from "../schemas/schema_patches.ts";
import { type Encoded, formOf, presenceCheckOf, switchForms } from "../schemas/schema_upserts.ts";
import type { Atomic, Checked, Conditional, JobState, Key, Range, Requirement } from "../types.ts";
import { entryOf, nameOf, type Shown } from "../core/wire.ts";
import { writeOf } from "../keys/writes.ts";
import type { Fence } from "../types/lock_types.ts";

/** A check as the HTTP API receives it. */
export interface Check {
  readonly key?: string;
  readonly [field: string]: unknown;
}

/** The response to a commit. */
export interface Committed extends Enqueued {
  readonly versionstamp: string;
  readonly reads: readonly (Shown | null)[];
  readonly results?: readonly (number | bigint | boolean)[];
  readonly cancelled?: readonly (JobState | null)[];
}

interface Extras {
  readonly reads?: readonly string[];
  readonly moreChecks?: readonly Check[];
  readonly failed?: () => void;
}

/** The parts of one commit. */
export class CommitRequest {
  readonly checks: Check[] = [];
  readonly #connection: Connection;
  readonly #mutations: (Promise<Encoded> | Delivery)[] = [];
  /** The position of each acknowledgment among the mutations. */
  #acks: Map<Delivery, number> | undefined;
  #firstWritten: Key | undefined;
  #encoder: CommitEncoder | undefined;
  /** The keys that their schemas check after the commit, by name. */
  #unchecked: Map<string, Key> | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get isEmpty(): boolean {
    return this.checks.length + this.#mutations.length === 0;
  }

  get hasWrites(): boolean {
    return this.#mutations.length > 0;
  }

  /** Adds a mutation, and returns its JSON. */
  write(operation: Write): Promise<Encoded> {
    const mutation = (this.#encoder ??= new CommitEncoder(this.#connection)).encode(operation);
    // The commit reports a failure.
    mutation.catch(() => {});
    this.#mutations.push(mutation);
    this.#firstWritten ??= operation.key;
    if (needsLaterCheck(operation)) {
      (this.#unchecked ??= new Map()).set(nameOf(operation.key), operation.key);
    }
    return mutation;
  }

  /** Adds an acknowledgment. Its ID is read when the commit is sent. */
  ack(delivery: Delivery): void {
    this.#acks ??= new Map();
    if (this.#acks.has(delivery)) return;
    delivery.isCommitUnsent = true;
    this.#acks.set(delivery, this.#mutations.push(delivery) - 1);
    this.#firstWritten ??= `${delivery.calls.name}/${delivery.id}`;
  }

  /** Gives up a commit that may not have been sent, so that workers no longer expect it. */
  abandon(): void {
    for (const delivery of this.#acks?.keys() ?? []) delivery.isCommitUnsent = false;
  }

  /** Commits. `reads` are read before the mutations, and `moreChecks` follow the request's own. */
  send(options: Timed & { readonly label?: string }, extras: Extras = {}): Promise<Committed> {
    if (!this.#acks) return this.#send(options, extras);
    // Extensions of its jobs wait for this commit.
    const timed = { ...options, endsAt: this.#connection.endOf(options), lane: "leases" as const };
    return Delivery.commit(this.#acks, timed, () => this.#send(timed, extras));
  }

  async #send(
    options: Timed & { readonly label?: string },
    extras: Extras,
  ): Promise<Committed> {
    const { reads = [], moreChecks = [], failed } = extras;
    let parts: Encoded[];
    try {
      parts = await Promise.all(this.#mutations.map(mutationJson));
    } catch (error) {
      // A failed check takes precedence: with it, the write that the schema refuses was not meant to apply.
      if (isPredicted(error) && this.checks.length + moreChecks.length > 0) {
        const body = JSON.stringify({ checks: [...this.checks, ...moreChecks] });
        await this.#connection.call({
          kind: "data",
          path: "/v1/txn",
          expects: "versionstamp",
          body,
          options,
        });
      }
      throw error;
    }
    const upserts = parts.filter((part) => typeof part !== "string");
    const checks = [...this.checks, ...moreChecks, ...upserts.map(presenceCheckOf)];
    const timed = { ...options, endsAt: this.#connection.endOf(options) };
    const rest = JSON.stringify({ checks, reads, label: options.label });
    const committed = await this.#connection.call<Committed>({
      kind: "data",
      path: "/v1/txn",
      expects: "versionstamp",
      body: `{"mutations":[${parts.map((part) => formOf(part))}],${rest.slice(1)}`,
      // The leader of the first key coordinates the transaction.
      key: nameOf(this.#firstWritten ?? checks[0]?.key ?? reads[0] ?? ""),
      isWrite: parts.length > 0,
      options,
      failed,
    }).catch((cause) => {
      const error = asConflict(cause);
      const mayRepeat = switchForms(error, upserts, checks.length - upserts.length);
      return mayRepeat ? undefined : Promise.reject(error);
    });
    if (committed === undefined) return await this.#send(timed, extras);
    if (this.#unchecked) {
      const keys = [...this.#unchecked.values()];
      await Promise.all(keys.map((key) => checkStored(this.#connection, key)));
    }
    return committed;
  }
}

/** Returns the builder behind `atomic()`. */
export function atomicOver(connection: Connection): Atomic {
  const request = new CommitRequest(connection);
  const reads: Key[] = [];
  const atomic: Atomic = {
    ...writesTo<Atomic>((operation) => {
      void request.write(operation);
      return atomic;
    }),
    ...checksAndJobsTo(request, () => atomic),
    read(key: Key) {
      reads.push(key);
      return atomic;
    },
    commit(options = {}) {
      return connection.during(async () => {
        if (reads.length > 0) {
          throw invalidCall("atomic().commit", "it returns no reads; use execute()");
        }
        return (await request.send(options)).versionstamp;
      });
    },
    execute: (options = {}) =>
      connection.during(async () => {
        const done = await request.send(options, { reads: reads.map(nameOf) });
        const { json } = connection;
        try {
          json.exact([done.results, done.reads]);
        } catch (cause) {
          throw request.hasWrites ? appliedError(cause, done.versionstamp) : cause;
        }
        // A schema could reject the call after its writes were applied.
        const entries = done.reads.map((found) => found ? entryOf({}, found, json) : undefined);
        const results = [...done.results ?? []];
        const jobs = done.ids && { jobs: addedJobsOf(done) };
        const cancelled = done.cancelled &&
          { cancelled: done.cancelled.map((state) => state ?? undefined) };
        return {
          version: done.versionstamp,
          reads: await Promise.all(entries),
          results,
          ...jobs,
          ...cancelled,
        };
      }),
  };
  return withChecks(atomic, "atomic().", atomicSignatures);
}

/** Returns the methods for checks and queues that `atomic()` and a transaction share. `open` returns the builder, or throws. */
export function checksAndJobsTo<Builder>(
  request: CommitRequest,
  open: () => Builder,
) {
  return {
    check(target: Checked, requirement: Requirement) {
      const builder = open();
      request.checks.push(checkOf(target, requirement));
      return builder;
    },
    fence(held: Fence) {
      const builder = open();
      request.checks.push(fenceCheckOf(held));
      return builder;
    },
    enqueue(...given: Parameters<typeof enqueueOf>) {
      const builder = open();
      void request.write(enqueueOf(...given));
      return builder;
    },
    cancel(...given: Parameters<typeof cancelOf>) {
      const builder = open();
      void request.write(cancelOf(...given));
      return builder;
    },
    ack(target: object, item?: Parameters<typeof ackOf>[1]) {
      const builder = open();
      request.ack(ackOf(target, item));
      return builder;
    },
  };
}

/** Returns the mutating methods of a builder. */
export function writesTo<Builder extends Record<KeyOp, unknown>>(
  write: (operation: Write<KeyOp>) => Builder,
): Record<KeyOp, (key: Key, given?: unknown, options?: object) => Builder> {
  return forEachKeyOp((op) => {
    return (key: Key, given?: unknown, options: object = {}): Builder =>
      write(writeOf({ op, key, given }, options));
  });
}

/** Returns the check for a requirement. @throws {AnkyloError} `invalid`. */
export function checkOf(target: Checked, requirement: Requirement): Check {
  const isKey = typeof target === "string" || "key" in target;
  if (typeof requirement !== "object" || requirement === null) {
    if (isKey && requirement === "*") return { key: nameOf(target), where: [] };
    if (isKey) return { key: nameOf(target), versionstamp: requirement };
  } else {
    const { where, orAbsent, unchangedSince } = requirement as Conditional & {
      readonly unchangedSince?: string;
    };
    if (isKey && where && !unchangedSince) {
      return { key: nameOf(target), where: conditionsOf(where), orAbsent };
    }
    if (!isKey && unchangedSince && (where ?? orAbsent) === undefined) {
      return rangeCheckOf(target, unchangedSince);
    }
  }
  throw new AnkyloError(
    "invalid",
    "Cannot check: give a key with a version or { where, orAbsent }, or a range with { unchangedSince }",
  );
}

/** Returns the check that nothing in a range has changed after a version. */
export function rangeCheckOf(range: Range, unchangedSince: string): Check {
  const { schema: _, ...bounds } = range as { readonly schema?: unknown };
  const isBounded = Object.values(bounds).some((bound) => bound !== undefined);
  return { ...isBounded ? bounds : { prefix: "" }, unchangedSince };
}

function mutationJson(mutation: Promise<Encoded> | Delivery): Promise<Encoded> | string {
  if (!(mutation instanceof Delivery)) return mutation;
  const ack: QueueMutation<"ack"> = { op: "ack", queue: mutation.calls.name, id: mutation.id };
  return JSON.stringify(ack);
}
