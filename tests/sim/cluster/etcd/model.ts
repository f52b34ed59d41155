/**
 * A sequential model of etcd's transactions. It shares no code with the server.
 *
 * @module
 */

/** One key, or with `rangeEnd` a range. */
export interface Span {
  readonly key: string;
  readonly rangeEnd?: string;
}

/** An entry. */
export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: number;
}

/** A change of one key. The `kv` of a deletion has only its key and revision. */
export interface KeyEvent {
  readonly type: number;
  readonly kv: KeyValue;
  readonly prevKv?: KeyValue;
}

/** `target` indexes `compareFields`, and `result` indexes equal, greater, less and not equal. */
export type Compare = Span & Partial<KeyValue> & {
  readonly target: number;
  readonly result: number;
};

interface Range extends Span {
  readonly revision?: number;
  readonly limit?: number;
  readonly sortTarget?: number;
  readonly sortOrder?: number;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minModRevision?: number;
  readonly maxCreateRevision?: number;
}

interface Put {
  readonly key: string;
  readonly value?: string;
  readonly lease?: number;
  readonly prevKv?: boolean;
  readonly ignoreValue?: boolean;
  readonly ignoreLease?: boolean;
}

/** One step of a transaction. */
export interface Operation {
  readonly requestRange?: Range;
  readonly requestPut?: Put;
  readonly requestDeleteRange?: Span & { readonly prevKv?: boolean };
  readonly requestTxn?: Txn;
}

/** A transaction. */
export interface Txn {
  readonly compare?: readonly Compare[];
  readonly success: readonly Operation[];
  readonly failure?: readonly Operation[];
}

/** The part that every response has. */
export interface Headed {
  readonly header: { readonly revision: number };
}

/** All entries at one revision. */
export type State = ReadonlyMap<string, KeyValue>;

/** The circumstances of a transaction. */
export interface Evaluation {
  readonly before: State;
  /** The revision of its writes. */
  readonly revision: number;
  stateAt(revision: number): State;
}

/** The types of events, which also number the filters of a watch. */
export const EventType = { put: 0, delete: 1 } as const;

/** The fields that a compare can test. */
export const compareFields = [
  "version",
  "createRevision",
  "modRevision",
  "value",
  "lease",
] as const;

const sortFields = ["key", "version", "createRevision", "modRevision", "value"] as const;
const descending = 2;
const absent: KeyValue = {
  key: "",
  value: "",
  createRevision: 0,
  modRevision: 0,
  version: 0,
  lease: 0,
};
const comparedFields = [
  ...Object.keys(absent),
  ...[
    "type",
    "kv",
    "prevKv",
    "kvs",
    "more",
    "count",
    "deleted",
    "prevKvs",
    "succeeded",
    "responses",
  ],
  ...["responseRange", "responsePut", "responseDeleteRange", "responseTxn"],
];

/** Returns the keys under a prefix that ends with a slash. */
export function under(prefix: string): Span {
  return { key: prefix, rangeEnd: `${prefix.slice(0, -1)}0` };
}

/** Tells whether a key is in a span. */
export function covers({ key: start, rangeEnd }: Span, key: string): boolean {
  return rangeEnd === undefined ? key === start : start <= key && key < rangeEnd;
}

/** Returns a canonical text of a response or an entry, without headers. */
export function textOf(value: object | undefined): string {
  return JSON.stringify(value ?? null, comparedFields);
}

/** Returns a canonical text of events. Those of one revision may come in any order. */
export function eventsText(events: readonly KeyEvent[]): string {
  return textOf(
    events.toSorted(({ kv: a }, { kv: b }) => a.modRevision - b.modRevision || order(a.key, b.key)),
  );
}

/** Returns the response and the events of a transaction. */
export function evaluate(
  txn: Txn,
  { before, revision, stateAt }: Evaluation,
): { response: object; events: KeyEvent[] } {
  const state = new Map(before);
  const events: KeyEvent[] = [];
  const put = ({ key, value = "", lease = 0, ...flags }: Put): object => {
    const prevKv = state.get(key);
    if (prevKv === undefined && (flags.ignoreValue || flags.ignoreLease)) {
      return { value: "key not found" };
    }
    const old = prevKv ?? { ...absent, key, createRevision: revision };
    const kv = {
      ...old,
      value: flags.ignoreValue ? old.value : value,
      lease: flags.ignoreLease ? old.lease : lease,
      modRevision: revision,
      version: old.version + 1,
    };
    state.set(key, kv);
    events.push({ type: EventType.put, kv, prevKv });
    return flags.prevKv ? { prevKv } : {};
  };
  const remove = (request: Span & { readonly prevKv?: boolean }): object => {
    const found = entriesIn(state, request);
    for (const prevKv of found) {
      state.delete(prevKv.key);
      events.push({
        type: EventType.delete,
        kv: { ...absent, key: prevKv.key, modRevision: revision },
        prevKv,
      });
    }
    return { deleted: found.length, prevKvs: request.prevKv ? found : [] };
  };
  const run = ({ compare = [], success, failure = [] }: Txn): object => {
    // Nested compares also see the state before the outermost transaction.
    const succeeded = compare.every((one) => holds(one, before));
    const responses = (succeeded ? success : failure).map(({ requestRange: range, ...one }) => ({
      responseRange: range && read(range, range.revision ? stateAt(range.revision) : state),
      responsePut: one.requestPut && put(one.requestPut),
      responseDeleteRange: one.requestDeleteRange && remove(one.requestDeleteRange),
      responseTxn: one.requestTxn && run(one.requestTxn),
    }));
    return { succeeded, responses };
  };
  return { response: run(txn), events };
}

function holds(compare: Compare, state: State): boolean {
  const field = compareFields[compare.target];
  const found = entriesIn(state, compare);
  if (found.length === 0 && field === "value") return false;
  return (found.length === 0 ? [absent] : found).every((entry) => {
    const sign = order(entry[field], compare[field] ?? absent[field]);
    return [sign === 0, sign > 0, sign < 0, sign !== 0][compare.result];
  });
}

function read(range: Range, state: State): object {
  const { limit = Infinity, minModRevision = 0, maxCreateRevision = Infinity } = range;
  const field = sortFields[range.sortTarget ?? 0];
  const found = entriesIn(state, range);
  const kvs = (range.countOnly ? [] : found)
    .filter((kv) => kv.modRevision >= minModRevision && kv.createRevision <= maxCreateRevision)
    .sort((a, b) => (range.sortOrder === descending ? -1 : 1) * order(a[field], b[field]))
    .map((kv) => range.keysOnly ? { ...kv, value: "" } : kv);
  return { kvs: kvs.slice(0, limit), more: kvs.length > limit, count: found.length };
}

function entriesIn(state: State, span: Span): KeyValue[] {
  return [...state.values()].filter(({ key }) => covers(span, key)).sort((a, b) =>
    order(a.key, b.key)
  );
}

function order(left: string | number, right: string | number): number {
  return left < right ? -1 : Number(left > right);
}
