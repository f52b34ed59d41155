/**
 * Validates a transaction before anything is read: its form, and the permissions for both branches.
 *
 * @module
 */
import { contains } from "../../node/mod.ts";
import type { Rights } from "../../requests/access/rights.ts";
import { RequestError } from "../../formats/errors.ts";
import { checkKey } from "../../formats/keys.ts";
import { boundSizeBytesMax } from "../../formats/limits.ts";
import { etcdError } from "./errors.ts";
import {
  compareFields,
  CompareResult,
  type KeySpan,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  sortFields,
  SortOrder,
  type TxnRequest,
} from "./requests.ts";
import { compactionKey, isEmpty, keyOf, type Span, spanOf } from "./snapshot.ts";

/** What a list of operations may write. */
interface Writes {
  readonly puts: string[];
  readonly deletes: Span[];
}

interface Survey {
  /** Compares and operations, including nested ones. */
  count: number;
  hasDuplicate: boolean;
  /** Undefined for a token with all permissions. */
  readonly accesses: ["read" | "write", Span][] | undefined;
}

/** etcd's default limit is 128 in each list. */
const operationCountMax = 1_024;

/** Returns the number of compares and operations. @throws {RequestError} */
export function validateTxn(txn: TxnRequest, rights: Rights): number {
  const survey: Survey = { count: 0, hasDuplicate: false, accesses: rights.isAll ? undefined : [] };
  surveyTxn(txn, survey);
  if (survey.hasDuplicate) throw etcdError("duplicateKey");
  for (const [level, span] of survey.accesses ?? []) {
    if (!isEmpty(span)) rights.checkRange(level, span);
  }
  return survey.count;
}

/** Validates a range request outside a transaction. @throws {RequestError} */
export function validateRange(request: RangeRequest, rights: Rights): void {
  const span = checkedRange(request);
  if (!rights.isAll && !isEmpty(span)) rights.checkRange("read", span);
}

/** Returns the keys of a request. @throws {RequestError} */
export function checkedSpan(request: KeySpan): Span {
  if (request.key.length === 0) throw etcdError("emptyKey");
  if (Math.max(request.key.length, request.rangeEnd.length) <= boundSizeBytesMax) {
    return spanOf(request);
  }
  const message = `Cannot use a key or a range end of more than ${boundSizeBytesMax} bytes`;
  throw new RequestError("key_too_large", message, { limit: boundSizeBytesMax });
}

/** Returns a key that may be written. @throws {RequestError} */
export function checkedKey(bytes: Uint8Array): string {
  if (bytes.length === 0) throw etcdError("emptyKey");
  const key = checkKey(keyOf(bytes));
  if (key !== compactionKey) return key;
  throw new RequestError("invalid_request", "The key of one zero byte is reserved for compactions");
}

function surveyTxn({ compare, success, failure }: TxnRequest, survey: Survey): Writes {
  survey.count += compare.length + success.length + failure.length;
  if (survey.count > operationCountMax) throw etcdError("tooManyOperations");
  for (const one of compare) {
    const span = checkedSpan(one);
    survey.accesses?.push(["read", span]);
    if (one.target in compareFields && one.result >= 0 && one.result <= CompareResult.notEqual) {
      continue;
    }
    throw new RequestError("invalid_request", "A compare has an unknown target or result");
  }
  // Only one branch runs, so the two may write the same keys.
  const writes = surveyBranch(success, survey);
  return failure.length === 0 ? writes : addWrites(writes, surveyBranch(failure, survey));
}

function surveyBranch(operations: readonly RequestOp[], survey: Survey): Writes {
  if (operations.length === 0) return { puts: [], deletes: [] };
  const all = surveyOperation(operations[0], survey);
  for (let at = 1; at < operations.length; at++) {
    const own = surveyOperation(operations[at], survey);
    survey.hasDuplicate ||= own.puts.some((key) => all.puts.includes(key)) ||
      deletesPut(all, own) || deletesPut(own, all);
    addWrites(all, own);
  }
  return all;
}

function addWrites(all: Writes, { puts, deletes }: Writes): Writes {
  all.puts.push(...puts);
  all.deletes.push(...deletes);
  return all;
}

function surveyOperation(operation: RequestOp, survey: Survey): Writes {
  const { requestRange: range, requestPut: put, requestDeleteRange: deletion, requestTxn: txn } =
    operation;
  const count = Number(range !== undefined) + Number(put !== undefined) +
    Number(deletion !== undefined) + Number(txn !== undefined);
  if (count !== 1) {
    throw new RequestError("invalid_request", "An operation needs exactly one request");
  }
  if (txn !== undefined) return surveyTxn(txn, survey);
  if (put !== undefined) {
    const key = checkedPut(put);
    survey.accesses?.push(["write", { start: key, end: `${key}\0` }]);
    return { puts: [key], deletes: [] };
  }
  if (deletion !== undefined) {
    const span = checkedSpan(deletion);
    survey.accesses?.push(["write", span]);
    return { puts: [], deletes: [span] };
  }
  if (range !== undefined) {
    const span = checkedRange(range);
    survey.accesses?.push(["read", span]);
  }
  return { puts: [], deletes: [] };
}

function checkedRange(range: RangeRequest): Span {
  const span = checkedSpan(range);
  const isKnown = range.sortOrder >= 0 && range.sortOrder <= SortOrder.descend;
  if (!isKnown || !(range.sortTarget in sortFields)) throw etcdError("invalidSort");
  return span;
}

/** Returns the key. */
function checkedPut(put: PutRequest): string {
  if (put.key.length === 0) throw etcdError("emptyKey");
  if (put.ignoreValue && put.value.length > 0) throw etcdError("valueProvided");
  if (put.ignoreLease && put.lease !== 0n) throw etcdError("leaseProvided");
  return checkedKey(put.key);
}

function deletesPut({ deletes }: Writes, { puts }: Writes): boolean {
  return deletes.some((span) => puts.some((key) => contains(span, key)));
}
