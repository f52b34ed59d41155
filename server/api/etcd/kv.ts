/**
 * The KV service. A Put is a transaction of one operation.
 *
 * @module
 */
import { traits } from "../../requests/exchange/route_traits.ts";
import { compactionField } from "../../node/mod.ts";
import { runCommand } from "../routes/keys/commands.ts";
import { transactionSizeBytesMax } from "../../formats/limits.ts";
import { andThen, type MaybePromise } from "./and_then.ts";
import { type Call, type Method, smallRequestSizeBytesMax } from "./call.ts";
import { etcdError, noLeaderError } from "./errors.ts";
import { readRangeAt } from "./range.ts";
import type {
  DeleteRangeRequest,
  KeySpan,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "./requests.ts";
import { RequestStore } from "./request_store.ts";
import { checkRole } from "../../formats/roles.ts";
import { isSerializable } from "./serializable.ts";
import {
  compactedRevision,
  compactionKey,
  currentRevision,
  isOneKey,
  keySnapshotNow,
  Snapshot,
  type Span,
  spanOf,
} from "./snapshot.ts";
import { deleteRange, readTxn, runTxn, type TxnResponse } from "./txn.ts";
import { validateRange, validateTxn } from "./validation.ts";

/** A value just above the limit gets etcd's error for that, rather than gRPC's for a large message. */
const requestSlackBytes = 524_288;

const reading = { ...traits.dataRead, latencySeries: ["read"] } as const;
const writing = { ...traits.dataWrite, latencySeries: ["write"] } as const;

/** The methods of the KV service. */
export const kvMethods: readonly Method[] = [{
  name: "KV/Range",
  paths: ["kv/range"],
  needs: "all",
  traits: reading,
  workload: "kvRead",
  handle: (call) =>
    andThen(
      call.read<RangeRequest>("RangeRequest", smallRequestSizeBytesMax, ({ serializable }) => {
        call.exchange.resources.needsNoLeader = serializable === true;
      }),
      (request) => answerRange(call, request),
    ),
}, {
  name: "KV/Put",
  paths: ["kv/put"],
  traits: writing,
  workload: "write",
  handle: (call) =>
    andThen(
      call.read<PutRequest>("PutRequest", putSizeBytesMax(call)),
      (request) => answerPut(call, request),
    ),
}, {
  name: "KV/DeleteRange",
  paths: ["kv/deleterange"],
  traits: writing,
  workload: "transaction",
  async handle(call) {
    const requestDeleteRange = await call.read<DeleteRangeRequest>(
      "DeleteRangeRequest",
      smallRequestSizeBytesMax,
      (requestDeleteRange) => classify(call, txnOf({ requestDeleteRange })),
    );
    const store = new RequestStore(call);
    validateTxn(txnOf({ requestDeleteRange }), call.exchange.caller.rights);
    return await store.answer("DeleteRangeResponse", async () => {
      const { revision, ...result } = await deleteRange(requestDeleteRange, store);
      call.exchange.hasOnlyRead = store.committedAt === undefined;
      return { header: call.headers.of(revision), ...result };
    });
  },
}, {
  name: "KV/Txn",
  paths: ["kv/txn"],
  needs: "all",
  traits: writing,
  workload: "transaction",
  async handle(call) {
    const sizeBytesMax = Math.max(transactionSizeBytesMax, putSizeBytesMax(call));
    const txn = await call.read<TxnRequest>(
      "TxnRequest",
      sizeBytesMax,
      (txn) => classify(call, txn),
    );
    const store = new RequestStore(call);
    return await store.answer("TxnResponse", () => run(call, txn, store));
  },
}, {
  name: "KV/Compact",
  paths: ["kv/compaction"],
  traits: traits.dataWrite,
  workload: "write",
  async handle(call) {
    const { revision } = await call.read<{ revision: bigint }>("CompactionRequest");
    const { exchange } = call;
    const { context: { database }, deadlineMs } = exchange;
    // It affects the clients of all keys.
    exchange.caller.rights.checkPrefix("write", "");
    if (revision > await currentRevision({ database, deadlineMs })) {
      throw etcdError("futureRevision");
    }
    const compacted = await compactedRevision({ database, deadlineMs });
    if (revision < compacted || (revision > 0n && revision <= compacted)) {
      throw etcdError("compacted");
    }
    const raise = { key: compactionKey, field: [compactionField], digits: String(revision) };
    const { version } = await runCommand(exchange, {
      kind: "transaction",
      checks: [],
      mutations: [{ op: "field_max", ...raise }],
      reads: [],
    });
    return call.answer("HeaderResponse", { header: call.headers.of(version) });
  },
}];

/** Selects the admission queue of a transaction. The memory plan bounds how many of those with ranges run at once. */
function classify({ exchange: { resources } }: Call, txn: TxnRequest): void {
  resources.needsNoLeader = isSerializable(txn);
  if (hasRanges(txn)) resources.workload = "rangeTransaction";
}

function hasRanges({ compare, success, failure }: TxnRequest): boolean {
  const isRange = (span: KeySpan | undefined): boolean =>
    span !== undefined && span.rangeEnd.length > 0;
  return compare.some(isRange) ||
    [...success, ...failure].some(({ requestRange, requestDeleteRange, requestTxn }) =>
      requestTxn ? hasRanges(requestTxn) : isRange(requestRange ?? requestDeleteRange)
    );
}

function answerRange(call: Call, request: RangeRequest): MaybePromise<Response> {
  const { exchange, headers } = call;
  const read = subjectOf(request);
  exchange.touched = [read];
  validateRange(request, exchange.caller.rights);
  if (request.serializable) exchange.stalenessMsMax = Infinity;
  else checkRole(exchange, "etcdCall");
  const store = new RequestStore(call);
  const key = typeof read === "string" && request.revision === 0n ? read : undefined;
  const respond = (snapshot: Snapshot): MaybePromise<object> =>
    snapshot.disposeAfter(() =>
      andThen(readRangeAt(request, snapshot), ({ encoded, kvs, more, count }) => {
        exchange.sawVersion(snapshot.version, read);
        return { header: headers.of(snapshot.version), encoded, kvs, more, count };
      })
    );
  return store.answer("RangeResponse", () => {
    const snapshot = (key === undefined ? undefined : keySnapshotNow(store, key)) ??
      (request.serializable
        ? store.shared.serializable.snapshot(txnOf({ requestRange: request }), store)
        : andThen(currentRevision(store), (revision) => new Snapshot(store, revision)));
    return andThen(snapshot, respond);
  });
}

function answerPut(call: Call, requestPut: PutRequest): MaybePromise<Response> {
  const store = new RequestStore(call);
  return store.answer(
    "PutResponse",
    () =>
      run(call, txnOf({ requestPut }), store).then(({ responses }) =>
        responses[0].responsePut ?? {}
      ),
  );
}

function run(
  { exchange, headers, refusesWrites }: Call,
  txn: TxnRequest,
  store: RequestStore,
): Promise<TxnResponse> {
  const reads = readsOf(txn);
  exchange.touched = reads;
  // An earlier attempt may have taken a branch that only reads.
  exchange.hasOnlyRead = false;
  exchange.resources.countOperations(validateTxn(txn, exchange.caller.rights));
  const isLinearizable = !isSerializable(txn);
  const headerOf = (revision: number): object => {
    const hasOnlyRead = store.committedAt === undefined;
    if (hasOnlyRead) exchange.sawVersion(revision, reads.at(0) ?? {});
    if (isLinearizable) exchange.hasOnlyRead = hasOnlyRead;
    return headers.of(revision);
  };
  if (isLinearizable) {
    checkRole(exchange, "etcdCall");
    if (refusesWrites) throw noLeaderError();
    return runTxn(txn, store, headerOf);
  }
  exchange.stalenessMsMax = Infinity;
  return store.shared.serializable.snapshot(txn, store)
    .then((snapshot) => snapshot.disposeAfter(() => readTxn(txn, snapshot, headerOf)));
}

/** Returns the keys and ranges that a transaction may read, for the audit log. */
function readsOf(
  { compare, success, failure }: TxnRequest,
  reads: (string | Span)[] = [],
): (string | Span)[] {
  for (const one of compare) reads.push(subjectOf(one));
  for (const branch of [success, failure]) {
    for (const { requestRange, requestTxn } of branch) {
      if (requestRange !== undefined) reads.push(subjectOf(requestRange));
      if (requestTxn !== undefined) readsOf(requestTxn, reads);
    }
  }
  return reads;
}

function subjectOf(request: KeySpan): string | Span {
  const span = spanOf(request);
  return isOneKey(span) ? span.start : span;
}

function txnOf(operation: RequestOp): TxnRequest {
  return { compare: [], success: [operation], failure: [] };
}

function putSizeBytesMax({ exchange }: Call): number {
  return exchange.context.config.valueSizeBytesMax + requestSlackBytes;
}
