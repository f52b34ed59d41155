/**
 * Builds the operations of etcd transactions, as the server decodes them.
 *
 * @module
 */
import type { Compare, KeySpan, PutRequest, RequestOp } from "../../../server/etcd/requests.ts";
import { prefixRange } from "../../../server/node/mod.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";

export type { KeyValue, RequestOp, TxnRequest } from "../../../server/etcd/requests.ts";

const none = new Uint8Array(0);

function span(key: string, isPrefix: boolean): KeySpan {
  return {
    key: latin1Bytes(key),
    rangeEnd: isPrefix ? latin1Bytes(prefixRange(key).end ?? "\0") : none,
  };
}

/** The builders. */
export const create = {
  put(key: string, fields: Partial<PutRequest> = {}): RequestOp {
    const flags = { prevKv: false, ignoreValue: false, ignoreLease: false };
    return {
      requestPut: {
        key: latin1Bytes(key),
        value: latin1Bytes("v"),
        lease: 0n,
        ...flags,
        ...fields,
      },
    };
  },
  range(key: string, isPrefix = false): RequestOp {
    const order = {
      limit: 0n,
      revision: 0n,
      sortOrder: 0,
      sortTarget: 0,
      keysOnly: false,
      countOnly: false,
    };
    const filters = {
      minModRevision: 0n,
      maxModRevision: 0n,
      minCreateRevision: 0n,
      maxCreateRevision: 0n,
    };
    return { requestRange: { ...span(key, isPrefix), ...order, ...filters } };
  },
  remove(key: string, isPrefix = false): RequestOp {
    return { requestDeleteRange: { ...span(key, isPrefix), prevKv: false } };
  },
  /** Holds if no key exists. */
  absent(key: string, isPrefix = false): Compare {
    const operands = { version: 0n, createRevision: 0n, modRevision: 0n, value: none, lease: 0n };
    return { ...span(key, isPrefix), result: 0, target: 0, ...operands };
  },
};
