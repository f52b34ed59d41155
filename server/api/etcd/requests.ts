/**
 * The types of the decoded key-value requests of `messages.ts`, and of the entries in responses.
 *
 * @module
 */

/** One key, or with `rangeEnd` a range. A `rangeEnd` of one zero byte has no limit. */
export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export const SortOrder = { none: 0, ascend: 1, descend: 2 } as const;
export const CompareResult = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;

/** The fields of an entry by the numbers of `SortTarget`. */
export const sortFields = ["key", "version", "createRevision", "modRevision", "value"] as const;

/** The fields of an entry and of a `Compare` by the numbers of `CompareTarget`. */
export const compareFields = [
  "version",
  "createRevision",
  "modRevision",
  "value",
  "lease",
] as const;

export interface RangeRequest extends KeySpan {
  readonly limit: bigint;
  readonly revision: bigint;
  readonly sortOrder: number;
  readonly sortTarget: number;
  readonly serializable?: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: bigint;
  readonly maxModRevision: bigint;
  readonly minCreateRevision: bigint;
  readonly maxCreateRevision: bigint;
}

export interface PutRequest {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly lease: bigint;
  readonly prevKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
}

export interface DeleteRangeRequest extends KeySpan {
  readonly prevKv: boolean;
}

export interface Compare extends KeySpan, KeyValue {
  readonly result: number;
  readonly target: number;
}

export interface RequestOp {
  readonly requestRange?: RangeRequest;
  readonly requestPut?: PutRequest;
  readonly requestDeleteRange?: DeleteRangeRequest;
  readonly requestTxn?: TxnRequest;
}

export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

export interface WatchCreateRequest extends KeySpan {
  readonly startRevision: bigint;
  readonly progressNotify: boolean;
  /** The event types to leave out. */
  readonly filters: readonly number[];
  readonly prevKv: boolean;
  readonly watchId: bigint;
  readonly fragment: boolean;
}

export interface WatchRequest {
  readonly createRequest?: WatchCreateRequest;
  readonly cancelRequest?: { readonly watchId: bigint };
  readonly progressRequest?: object;
}

export interface KeyValue {
  readonly key: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  /** The number of writes since the creation. */
  readonly version: bigint;
  readonly value: Uint8Array;
  readonly lease: bigint;
}
