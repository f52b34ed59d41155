/**
 * Runs etcd's transactions as optimistic ones, so that etcd's language stays out of the log.
 *
 * 1. Evaluate the compares at one snapshot. A branch without writes is answered there.
 * 2. Commit the writes, with a check of everything that they depend on. If a check fails, start again.
 * 3. Read ranges and previous values just below the commit's version, under the transaction's earlier writes.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import { InvariantError, runSteps, type Steps } from "../../storage/env/mod.ts";
import {
  type Check,
  leaseIdOfEtcd,
  type Mutation,
  type NewValue,
  writeCountersOf,
} from "../node/mod.ts";
import { refusalOf } from "../routes/keys/commands.ts";
import { RequestError } from "../wire/errors.ts";
import { firstJsonByteOf, isValidJsonInSteps } from "../wire/json_validity.ts";
import { keySizeBytesMax, rangeDeleteKeyCountMax } from "../wire/limits.ts";
import { etcdError } from "./errors.ts";
import { order, type RangeResult, readAll, readRange } from "./range.ts";
import {
  type Compare,
  compareFields,
  CompareResult,
  type DeleteRangeRequest,
  type KeyValue,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "./requests.ts";
import {
  checkRevision,
  currentRevision,
  type Entry,
  isEmpty,
  isOneKey,
  keyOf,
  keyValueOf,
  Snapshot,
  type Span,
  spanOf,
  type Store,
} from "./snapshot.ts";

/** A `TxnResponse`. */
export interface TxnResponse {
  readonly header: object;
  readonly succeeded: boolean;
  readonly responses: readonly ResponseOp[];
}

interface ResponseOp {
  readonly responseRange?: RangeResult & { readonly header: object };
  readonly responsePut?: { readonly header: object; readonly prevKv?: KeyValue };
  readonly responseDeleteRange?: {
    readonly header: object;
    readonly deleted: bigint;
    readonly prevKvs: readonly KeyValue[];
  };
  readonly responseTxn?: TxnResponse;
}

/** The state in which the responses of a transaction are built, one operation after another. */
interface Outcome {
  /** The state before the transaction. */
  readonly before: Snapshot;
  readonly revision: number;
  readonly header: object;
  readonly overlay: Map<string, Entry | undefined>;
}

type Responder<Response = ResponseOp> = (outcome: Outcome) => Promise<Response>;

const pauseMsMax = 50;
/** Each costs a scan of recent changes in every shard. */
const rangeCheckCountMax = 128;

/**
 * Runs a transaction that has passed `validateTxn`.
 *
 * @param headerOf Returns the response header for a revision.
 * @throws {RequestError} @throws {ShardError}
 */
export async function runTxn(
  txn: TxnRequest,
  store: Store,
  headerOf: (revision: number) => object,
): Promise<TxnResponse> {
  const { clock, deadlineMs } = store;
  const isBlind = txn.compare.length === 0 && txn.success.length > 0 &&
    txn.success.every(isBlindPut);
  for (let failureCount = 0;; failureCount++) {
    using snapshot = new Snapshot(store, isBlind ? 0 : await currentRevision(store));
    const attempt = new Attempt(snapshot);
    const respond = await attempt.plan(txn);
    const { checks, mutations } = attempt;
    const outcomeAt = (revision: number, before: Snapshot): Outcome => (
      { before, revision, header: headerOf(revision), overlay: new Map() }
    );
    if (mutations.length === 0) return await respond(outcomeAt(snapshot.version, snapshot));
    if (checks.filter((check) => "range" in check).length > rangeCheckCountMax) {
      throw etcdError("tooManyOperations");
    }
    if (attempt.readsAfterCommit) await snapshot.hold();
    const command = { kind: "transaction", checks, mutations, reads: [] } as const;
    const result = await store.submit(command);
    if (result.outcome === "committed") {
      using before = new Snapshot(store, result.version - 1);
      return await afterCommit(respond(outcomeAt(result.version, before)));
    }
    if (result.outcome !== "check_failed") throw refusalOf(result, { command });
    if (clock.monotonicMs() >= deadlineMs) {
      throw new RequestError(
        "contended",
        "Other writes changed the compared keys until the deadline",
      );
    }
    if (failureCount > 0) await clock.sleep(Math.min(2 ** failureCount, pauseMsMax));
  }
}

/** Deletes a range with one command, which has no checks that concurrent writers could keep failing. */
export async function deleteRange(
  request: DeleteRangeRequest,
  store: Store,
): Promise<{ revision: number; deleted: bigint; prevKvs: KeyValue[] }> {
  const range = spanOf(request);
  const isKey = isOneKey(range);
  const isNothing = isEmpty(range) || (isKey && range.start.length > keySizeBytesMax);
  const needsSnapshot = isNothing || request.prevKv;
  using snapshot = new Snapshot(store, needsSnapshot ? await currentRevision(store) : 0);
  if (isNothing) return { revision: snapshot.version, deleted: 0n, prevKvs: [] };
  if (request.prevKv) await snapshot.hold();
  const result = await store.submit(
    isKey
      ? { kind: "delete", key: range.start }
      : { kind: "delete_range", range, keyCountMax: rangeDeleteKeyCountMax },
  );
  if (result.outcome !== "committed") throw refusalOf(result);
  const { version: revision, deletedCount } = result;
  using before = new Snapshot(store, revision - 1);
  const entries = request.prevKv && deletedCount > 0
    ? await afterCommit(readAll(range, before, false))
    : [];
  return { revision, deleted: BigInt(deletedCount), prevKvs: entries.map(shown) };
}

/** One evaluation of a transaction at a snapshot. */
class Attempt {
  readonly checks: Check[] = [];
  readonly mutations: Mutation[] = [];
  /** Set if its responses may need the state just below the commit. */
  readsAfterCommit = false;
  readonly #snapshot: Snapshot;
  /** The keys with a check. They are the same at the commit as at the snapshot. */
  readonly #checked = new Map<string, Entry | undefined>();
  readonly #deleted = new Set<string>();
  /** The puts so far. A later range needs their counters. */
  readonly #puts: { isReadLater: boolean }[] = [];

  constructor(snapshot: Snapshot) {
    this.#snapshot = snapshot;
  }

  /** Adds the checks and mutations of the branch that applies. Returns what builds its response. */
  async plan({ compare, success, failure }: TxnRequest): Promise<Responder<TxnResponse>> {
    let succeeded = true;
    for (const one of compare) succeeded &&= await this.#holds(one);
    const responders: Responder[] = [];
    for (const operation of succeeded ? success : failure) {
      responders.push(await this.#planOperation(operation));
    }
    return async (outcome) => {
      const responses: ResponseOp[] = [];
      for (const respond of responders) responses.push(await respond(outcome));
      return { header: outcome.header, succeeded, responses };
    };
  }

  async #planOperation(operation: RequestOp): Promise<Responder> {
    const { requestRange, requestPut, requestDeleteRange, requestTxn } = operation;
    if (requestRange !== undefined) return await this.#planRange(requestRange);
    if (requestPut !== undefined) return await this.#planPut(requestPut);
    if (requestDeleteRange !== undefined) return await this.#planDelete(requestDeleteRange);
    if (requestTxn === undefined) throw new InvariantError("A valid operation has a request");
    const respond = await this.plan(requestTxn);
    return async (outcome) => ({ responseTxn: await respond(outcome) });
  }

  async #planRange(request: RangeRequest): Promise<Responder> {
    if (request.revision > 0n) {
      await checkRevision(request.revision, this.#snapshot);
      using past = new Snapshot(this.#snapshot.store, Number(request.revision));
      const result = await readRange(request, past);
      return ({ header }) => Promise.resolve({ responseRange: { header, ...result } });
    }
    this.readsAfterCommit = true;
    for (const put of this.#puts) put.isReadLater = true;
    return async ({ before, header, overlay }) => (
      { responseRange: { header, ...await readRange(request, before, overlay) } }
    );
  }

  async #planPut(request: PutRequest): Promise<Responder> {
    const { ignoreValue, ignoreLease, prevKv } = request;
    const key = keyOf(request.key);
    const old = ignoreValue || ignoreLease ? await this.#checkedEntry(key) : undefined;
    if ((ignoreValue || ignoreLease) && old === undefined) throw etcdError("keyNotFound");
    const named = request.lease === 0n ? undefined : leaseIdOfEtcd(request.lease);
    const kept = ignoreValue ? old : undefined;
    const value: NewValue = {
      bytes: kept?.bytes ?? request.value,
      contentType: kept?.contentType ??
        await runSteps(contentTypeOf(request.value), this.#snapshot.store.clock),
      lease: ignoreLease ? old?.lease : named,
    };
    this.mutations.push({ op: "set_counted", key, value });
    this.readsAfterCommit ||= prevKv && !this.#checked.has(key);
    const put = { isReadLater: false };
    this.#puts.push(put);
    return async ({ before, revision, header, overlay }) => {
      if (!prevKv && !put.isReadLater) return { responsePut: { header } };
      const previous = this.#checked.has(key) ? this.#checked.get(key) : await before.get(key);
      const past = previous && writeCountersOf(previous);
      const counters = past && { ...past, writeCount: past.writeCount + 1 };
      overlay.set(key, { key, ...value, version: revision, expiresAt: undefined, counters });
      return { responsePut: { header, prevKv: prevKv && previous ? shown(previous) : undefined } };
    };
  }

  async #planDelete(request: DeleteRangeRequest): Promise<Responder> {
    const span = spanOf(request);
    const isBlind = isOneKey(span) && span.start.length <= keySizeBytesMax &&
      !this.#checked.has(span.start);
    const entries = isBlind ? undefined : await this.#checkedEntries(span, !request.prevKv);
    for (const key of entries?.map(({ key }) => key) ?? [span.start]) {
      if (!this.#deleted.has(key)) this.mutations.push({ op: "delete", key });
      if (this.#deleted.add(key).size <= rangeDeleteKeyCountMax) continue;
      throw refusalOf({ outcome: "too_many_keys", limit: rangeDeleteKeyCountMax });
    }
    this.readsAfterCommit ||= isBlind;
    return async ({ before, header, overlay }) => {
      const found = (entries ?? await readAll(span, before, false))
        .filter(({ key }) => !overlay.has(key));
      for (const { key } of found) overlay.set(key, undefined);
      const prevKvs = request.prevKv ? found.map(shown) : [];
      return { responseDeleteRange: { header, deleted: BigInt(found.length), prevKvs } };
    };
  }

  /** A compare must hold for every key of its range. Without any, all its numbers count as 0. */
  async #holds(compare: Compare): Promise<boolean> {
    const field = compareFields[compare.target];
    const entries = await this.#checkedEntries(spanOf(compare), field !== "value");
    if (entries.length === 0) return field !== "value" && isMet(compare, order(0n, compare[field]));
    return entries.every((entry) => isMet(compare, order(shown(entry)[field], compare[field])));
  }

  /** Reads a span, and has the commit check that it is unchanged. */
  async #checkedEntries(span: Span, keysOnly: boolean): Promise<Entry[]> {
    if (isEmpty(span)) return [];
    if (isOneKey(span)) {
      const entry = await this.#checkedEntry(span.start);
      return entry === undefined ? [] : [entry];
    }
    this.checks.push({ range: span, since: this.#snapshot.version });
    return await readAll(span, this.#snapshot, keysOnly);
  }

  async #checkedEntry(key: string): Promise<Entry | undefined> {
    if (this.#checked.has(key) || key.length > keySizeBytesMax) return this.#checked.get(key);
    const entry = await this.#snapshot.get(key);
    this.#snapshot.store.keep(entry?.bytes.length ?? 0);
    this.#checked.set(key, entry);
    this.checks.push({ key, version: entry?.version ?? null });
    return entry;
  }
}

function isBlindPut({ requestPut: put }: RequestOp): boolean {
  return put !== undefined && !put.prevKv && !put.ignoreValue && !put.ignoreLease;
}

function isMet({ result }: Compare, difference: number): boolean {
  if (result === CompareResult.greater) return difference > 0;
  if (result === CompareResult.less) return difference < 0;
  return (difference === 0) === (result === CompareResult.equal);
}

function shown(entry: Entry): KeyValue {
  return keyValueOf(entry.key, entry);
}

/** Types a value, so that queries and the dashboard can read it. etcd's clients see only the bytes. */
export function* contentTypeOf(bytes: Uint8Array): Steps<string> {
  if (bytes.includes(0) || !isUtf8(bytes)) return "application/octet-stream";
  const isDocument = "{[".includes(String.fromCharCode(firstJsonByteOf(bytes) ?? 0)) &&
    (yield* isValidJsonInSteps(bytes));
  return isDocument ? "application/json" : "text/plain; charset=utf-8";
}

/** The write has committed, so a failed read must not look like an error without effect. */
async function afterCommit<Result>(reading: Promise<Result>): Promise<Result> {
  try {
    return await reading;
  } catch (error) {
    if (error instanceof InvariantError) throw error;
    const message = `The write has committed, but its response could not be read: ${error}`;
    throw new RequestError("outcome_unknown", message);
  }
}
