/**
 * Runs etcd's transactions as optimistic ones, so that etcd's language stays out of the log.
 *
 * 1. Evaluate the compares at one snapshot. A branch without writes is answered there.
 * 2. Commit the writes, with a check of everything that they depend on. If a check fails, start again.
 * 3. Read ranges and previous values just below the commit's version, under the transaction's earlier writes.
 *
 * The first attempt checks the versions of the compared keys. Later ones check only that each compare has the same
 * result, so writers of a hot key no longer conflict, whichever nodes they use. Those that still do queue on their
 * node.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import { invariant, runSteps, type Steps } from "../../../storage/env/mod.ts";
import {
  acceptsValue,
  type Check,
  type CommandResult,
  Compared,
  leaseIdOfEtcd,
  type Mutation,
  type NewValue,
  writeCountersOf,
} from "../../node/mod.ts";
import { refusalOf } from "../routes/keys/commands.ts";
import { RequestError } from "../../formats/errors.ts";
import { firstJsonByteOf, isValidJsonInSteps } from "../../formats/json_validity.ts";
import { keySizeBytesMax, rangeDeleteKeyCountMax } from "../../formats/limits.ts";
import { andThen, mapInOrder, type MaybePromise } from "./and_then.ts";
import { checkOf, negated, outlastsPuts } from "./compares.ts";
import { refuseLinkedCounts } from "./linked_compares.ts";
import { etcdError } from "./errors.ts";
import { type RangeResult, readAll, readRange, readRangeAt, sizeOf } from "./range.ts";
import type {
  Compare,
  DeleteRangeRequest,
  KeyValue,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "./requests.ts";
import {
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

interface PlannedPut {
  readonly key: string;
  readonly value: NewValue;
  readonly prevKv: boolean;
  /** Set by a later range, which needs its counters. */
  isReadLater: boolean;
}

type Responder<Response = ResponseOp> = (outcome: Outcome) => MaybePromise<Response>;

type Decision = Extract<CommandResult, { outcome: "committed" | "check_failed" }>;

/** Every replica applies a deletion into one memtable, and a watch gets it as one batch. */
const deletedCountMax = 250_000;
const deletedSizeBytesMax = 33_554_432;
/** A transaction logs each key that it deletes, and decodes it several times. */
const mutationSizeBytes = 368;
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
  const turns = store.shared?.keyTurns;
  const isBlind = txn.compare.length === 0 && txn.success.length > 0 &&
    txn.success.every(isBlindPut);
  if (store.database.site !== undefined) await refuseLinkedCounts(txn, store);
  let failureCount = 0;
  let turn: Disposable | undefined;
  try {
    do {
      store.forget?.();
      using snapshot = new Snapshot(store, isBlind ? 0 : await currentRevision(store));
      const attempt: Attempt = new Attempt(snapshot, failureCount > 0 || turn !== undefined);
      const respond = await attempt.plan(txn);
      const { checks, mutations } = attempt;
      if (mutations.length === 0) return await respond(outcomeOf(snapshot, headerOf));
      // A newcomer would make the transaction at the head of a queue fail.
      let conflict = turn
        ? undefined
        : checks.find((one) => "key" in one && turns?.lengthOf(one.key));
      if (conflict === undefined) {
        const result = await attempt.commit();
        if (result.outcome === "committed") {
          turn?.[Symbol.dispose]();
          using before = new Snapshot(store, result.version - 1);
          return await afterCommit(() => respond(outcomeOf(before, headerOf, result.version)));
        }
        if (++failureCount === 1) continue;
        conflict = checks.at(result.failedChecks[0] ?? 0);
      }
      if (turns !== undefined && conflict !== undefined && "key" in conflict) {
        turn ??= await turns.take(conflict.key, deadlineMs);
      } else await clock.sleep(Math.min(2 ** failureCount, pauseMsMax));
    } while (clock.monotonicMs() < deadlineMs);
  } finally {
    turn?.[Symbol.dispose]();
  }
  throw new RequestError("contended", "Other writes changed the compared keys until the deadline");
}

/** Runs a valid transaction without writes at a snapshot. @throws {RequestError} @throws {ShardError} */
export async function readTxn(
  txn: TxnRequest,
  snapshot: Snapshot,
  headerOf: (revision: number) => object,
): Promise<TxnResponse> {
  const respond = await new Attempt(snapshot, false).plan(txn);
  return await respond(outcomeOf(snapshot, headerOf));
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
  if (request.prevKv) {
    await snapshot.hold();
    // A response that does not fit must be refused before the deletion.
    await readAll(range, snapshot, false);
  }
  let result = await store.submit(
    isKey
      ? { kind: "delete", key: range.start }
      : { kind: "delete_range", range, keyCountMax: rangeDeleteKeyCountMax },
  );
  if (result.outcome === "too_many_keys") {
    store.forget?.();
    using current = new Snapshot(store, await currentRevision(store));
    // The margin is for keys that are added meanwhile.
    const keyCountMax = await measureDeletion(range, current) + rangeDeleteKeyCountMax;
    result = await store.submit({ kind: "delete_range", range, keyCountMax });
  }
  store.forget?.();
  if (result.outcome !== "committed") throw refusalOf(result);
  const { version: revision, deletedCount } = result;
  using before = new Snapshot(store, revision - 1);
  const entries = request.prevKv && deletedCount > 0
    ? await afterCommit(() => readAll(range, before, false))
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
  /** The keys with a check of their version. They are the same at the commit as at the snapshot. */
  #checked: Map<string, Entry | undefined> | undefined;
  #entries: Map<string, Entry | undefined> | undefined;
  readonly #comparesAtCommit: boolean;
  #deleted: Set<string> | undefined;
  #deletedSizeBytes = 0;
  readonly #puts: PlannedPut[] = [];

  constructor(snapshot: Snapshot, comparesAtCommit: boolean) {
    this.#snapshot = snapshot;
    this.#comparesAtCommit = comparesAtCommit;
  }

  /** Submits the plan. */
  async commit(): Promise<Decision> {
    const { checks, mutations } = this;
    if (checks.filter((check) => "range" in check).length > rangeCheckCountMax) {
      throw etcdError("tooManyOperations");
    }
    if (this.readsAfterCommit) await this.#snapshot.hold();
    const command = { kind: "transaction", checks, mutations, reads: [] } as const;
    const result = await this.#snapshot.store.submit(command);
    if (result.outcome === "committed" || result.outcome === "check_failed") return result;
    throw refusalOf(result, { command });
  }

  /** Adds the checks and mutations of the branch that applies. Returns what builds its response. */
  plan({ compare, success, failure }: TxnRequest): MaybePromise<Responder<TxnResponse>> {
    return andThen(compare.length === 0 || this.#holdAll(compare), (succeeded) => {
      const planned = mapInOrder(succeeded ? success : failure, (one) => this.#planOperation(one));
      return andThen(planned, (responders): Responder<TxnResponse> => (outcome) =>
        andThen(
          mapInOrder(responders, (respond) => respond(outcome)),
          (responses) => ({ header: outcome.header, succeeded, responses }),
        ));
    });
  }

  #planOperation(operation: RequestOp): MaybePromise<Responder> {
    const { requestRange, requestPut, requestDeleteRange, requestTxn } = operation;
    if (requestRange !== undefined) return this.#planRange(requestRange);
    if (requestPut !== undefined) return this.#planPut(requestPut);
    if (requestDeleteRange !== undefined) return this.#planDelete(requestDeleteRange);
    invariant(requestTxn !== undefined, "A valid operation has a request");
    return this.#planTxn(requestTxn);
  }

  async #planTxn(txn: TxnRequest): Promise<Responder> {
    const respond = await this.plan(txn);
    return async (outcome) => ({ responseTxn: await respond(outcome) });
  }

  async #planRange(request: RangeRequest): Promise<Responder> {
    if (request.revision > 0n) {
      const result = await readRangeAt(request, this.#snapshot);
      return ({ header }) => ({ responseRange: { header, ...result } });
    }
    this.readsAfterCommit = true;
    for (const put of this.#puts) put.isReadLater = true;
    return async ({ before, header, overlay }) => (
      { responseRange: { header, ...await readRange(request, before, overlay) } }
    );
  }

  #planPut(request: PutRequest): MaybePromise<Responder> {
    const key = keyOf(request.key);
    return andThen(this.#valueOf(key, request), (value): Responder => {
      this.mutations.push({ op: "set_counted", key, value });
      this.readsAfterCommit ||= request.prevKv && !this.#checked?.has(key);
      const put = { key, value, prevKv: request.prevKv, isReadLater: false };
      this.#puts.push(put);
      return (outcome) =>
        put.prevKv || put.isReadLater
          ? this.#respondWithPrevious(put, outcome)
          : { responsePut: { header: outcome.header } };
    });
  }

  /** Returns the value that a put writes. */
  #valueOf(key: string, request: PutRequest): MaybePromise<NewValue> {
    const { ignoreValue, ignoreLease, value: bytes } = request;
    const keeps = ignoreValue || ignoreLease;
    return andThen(keeps ? this.#keptEntry(key, request) : undefined, (old) => {
      if (keeps && old === undefined) throw etcdError("keyNotFound");
      const named = request.lease === 0n ? undefined : leaseIdOfEtcd(request.lease);
      const lease = ignoreLease ? old?.lease : named;
      if (ignoreValue && old !== undefined) {
        return { bytes: old.bytes, contentType: old.contentType, lease };
      }
      const typing = runSteps(contentTypeOf(bytes), this.#snapshot.store.clock);
      return andThen(typing, (contentType): NewValue => ({ bytes, contentType, lease }));
    });
  }

  async #respondWithPrevious(
    { key, value, prevKv }: PlannedPut,
    { before, revision, header, overlay }: Outcome,
  ): Promise<ResponseOp> {
    const previous = this.#checked?.has(key) ? this.#checked.get(key) : await before.get(key);
    if (prevKv && previous && !this.#checked?.has(key)) before.store.keep(previous.bytes.length);
    const past = previous && writeCountersOf(previous);
    const counters = past && { ...past, writeCount: past.writeCount + 1 };
    overlay.set(key, { key, ...value, version: revision, expiresAt: undefined, counters });
    return { responsePut: { header, prevKv: prevKv && previous ? shown(previous) : undefined } };
  }

  async #planDelete(request: DeleteRangeRequest): Promise<Responder> {
    const span = spanOf(request);
    const isBlind = isOneKey(span) && span.start.length <= keySizeBytesMax &&
      !this.#checked?.has(span.start);
    const entries = isBlind ? undefined : await this.#checkedEntries(span, !request.prevKv);
    this.#snapshot.store.keep((entries?.length ?? 0) * mutationSizeBytes);
    for (const key of entries?.map(({ key }) => key) ?? [span.start]) {
      this.#deleted ??= new Set();
      if (this.#deleted.has(key)) continue;
      this.mutations.push({ op: "delete", key });
      checkDeletion(this.#deleted.add(key).size, this.#deletedSizeBytes += key.length);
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

  async #holdAll(compares: readonly Compare[]): Promise<boolean> {
    for (const compare of compares) if (!await this.#holds(compare)) return false;
    return true;
  }

  /** A compare must hold for every key of its range. An empty range counts as a missing key. */
  async #holds(compare: Compare): Promise<boolean> {
    const [span, check] = [spanOf(compare), checkOf(compare)];
    if (this.#comparesAtCommit && isOneKey(span) && span.start.length <= keySizeBytesMax) {
      const key = span.start;
      const holds = acceptsValue(check, await this.#entry(key));
      const met = { ...holds ? check : negated(check), key };
      if (outlastsPuts(met, this.#snapshot.version)) this.checks.push(met);
      else await this.#checkedEntry(key);
      return holds;
    }
    const entries = await this.#checkedEntries(span, check.attribute !== "bytes");
    if (entries.length === 0) return acceptsValue(check, undefined);
    return entries.every((entry) => acceptsValue(check, entry));
  }

  /** Reads the key of a put that keeps its value or its lease, and has the commit check what it keeps. */
  async #keptEntry(key: string, put: PutRequest): Promise<Entry | undefined> {
    if (!this.#comparesAtCommit) return await this.#checkedEntry(key);
    const entry = await this.#entry(key);
    if (entry === undefined) return undefined;
    const same = { key, accepted: Compared.equal };
    if (put.ignoreValue) {
      this.checks.push({ ...same, attribute: "bytes", operand: keyOf(entry.bytes) });
    }
    if (put.ignoreLease) {
      this.checks.push({ ...same, attribute: "lease", operand: shown(entry).lease });
    }
    return entry;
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
    this.#checked ??= new Map();
    if (this.#checked.has(key) || key.length > keySizeBytesMax) return this.#checked.get(key);
    const entry = await this.#entry(key);
    this.#checked.set(key, entry);
    this.checks.push({ key, version: entry?.version ?? null });
    return entry;
  }

  async #entry(key: string): Promise<Entry | undefined> {
    this.#entries ??= new Map();
    if (this.#entries.has(key)) return this.#entries.get(key);
    const entry = await this.#snapshot.get(key);
    this.#snapshot.store.keep(entry?.bytes.length ?? 0);
    this.#entries.set(key, entry);
    return entry;
  }
}

function isBlindPut({ requestPut: put }: RequestOp): boolean {
  return put !== undefined && !put.prevKv && !put.ignoreValue && !put.ignoreLease;
}

function outcomeOf(
  before: Snapshot,
  headerOf: (revision: number) => object,
  revision: number = before.version,
): Outcome {
  return { before, revision, header: headerOf(revision), overlay: new Map() };
}

/** Returns the number of keys in a range, and reserves the memory to delete them. @throws {RequestError} */
async function measureDeletion(range: Span, snapshot: Snapshot): Promise<number> {
  let [count, sizeBytes] = [0, 0];
  for await (const page of snapshot.pages(range, { keysOnly: true })) {
    for (const { key } of page) sizeBytes += key.length;
    checkDeletion(count += page.length, sizeBytes);
    snapshot.store.keep(sizeOf(page, false));
  }
  return count;
}

function checkDeletion(count: number, sizeBytes: number): void {
  if (count <= deletedCountMax && sizeBytes <= deletedSizeBytesMax) return;
  throw new RequestError(
    "request_too_large",
    `Cannot delete more than ${deletedCountMax} keys, or ${deletedSizeBytesMax} bytes of keys, ` +
      "at once; delete smaller ranges",
  );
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
function afterCommit<Result>(read: () => MaybePromise<Result>): MaybePromise<Result> {
  try {
    const result = read();
    return result instanceof Promise ? result.catch(failAfterCommit) : result;
  } catch (error) {
    return failAfterCommit(error);
  }
}

function failAfterCommit(error: unknown): never {
  const message = `The write has committed, but its response could not be read: ${error}`;
  throw new RequestError("outcome_unknown", message);
}
