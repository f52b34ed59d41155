/**
 * Random requests for the JSON gateway, with the revisions of the real etcd.
 *
 * They avoid the cases in which etcd's behavior is accidental. Each such place has a comment.
 *
 * @module
 */
import { SeededRandom } from "../../../../storage/env/mod.ts";
import type { Json } from "../../../conformance/caller.ts";

/** A revision that neither server reaches. */
export const futureRevision = 9e15;

/** The revisions that requests can refer to. */
export interface History {
  readonly first: number;
  readonly current: number;
  readonly compacted: number;
}

/** Sorted. Go's sort keeps ties in order only for up to twelve elements. */
const keys = ["\x01", "app", "app\0", "app/x", "app/y", "app0", "job/1", "job/2", "z", "\xff\xff"];
const values = ["", "7", "70", "text", '[1, 2.50, {"a":null}]', "{broken", "\xfe\0"];
const leaseIds = ["1", "4294967297", "9007199254740993", "9223372036854775807"];

export class RandomRequests {
  readonly #random: SeededRandom;
  readonly #history: History;
  /** Which of two errors etcd reports is arbitrary, so a request gets at most one part that may fail. */
  #hasFalliblePart = false;

  constructor(seed: number, history: History) {
    this.#random = new SeededRandom(seed);
    this.#history = history;
  }

  oneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }

  /** Returns the path and the body of a KV or Lease request, other than a compaction. */
  call(): [string, Json] {
    this.#hasFalliblePart = false;
    const ID = this.#pick(leaseIds);
    const roll = this.#random.below(100);
    if (roll < 24) return ["kv/put", this.#put()];
    if (roll < 46) return ["kv/range", this.#range()];
    if (roll < 50) return ["kv/deleterange", this.#delete(this.#anySpan())];
    if (roll < 80) return ["kv/txn", this.#txn(2)];
    if (roll < 85) return ["lease/grant", { ID, TTL: this.#pick([900, 86_400]) }];
    if (roll < 88) return ["lease/revoke", { ID }];
    if (roll < 92) return ["lease/timetolive", { ID, keys: !this.oneIn(4) }];
    if (roll < 94) return ["lease/keepalive", { ID }];
    if (roll < 96) return ["lease/leases", {}];
    return this.#pick<[string, Json]>([
      [this.#pick(["kv/put", "kv/range", "kv/deleterange"]), {}],
      ["kv/put", { key: "z", value: "v", ignore_value: true }],
      ["kv/put", { key: "z", lease: ID, ignore_lease: true }],
      ["lease/grant", { TTL: 10 ** 10 }],
    ]);
  }

  compaction(): Json {
    return { revision: this.oneIn(5) ? futureRevision : this.#pastRevision() };
  }

  watch(): Json {
    const { current, compacted } = this.#history;
    const start = this.oneIn(5) ? current + 1 : this.#pastRevision();
    return {
      ...this.#anySpan(),
      // At the revision of a compaction, etcd has already dropped deletes and previous values.
      ...start !== compacted && !this.oneIn(3) && { start_revision: start },
      prev_kv: this.oneIn(2),
      filters: this.#pick([[], [], ["NOPUT"], ["NODELETE"]]),
    };
  }

  #range(): Json {
    const request: Json = {
      ...this.#anySpan(),
      limit: this.#pick([0, 0, 1, 3]),
      keys_only: this.oneIn(5),
      count_only: this.oneIn(8),
      serializable: this.oneIn(5),
    };
    if (this.oneIn(3)) {
      request.sort_target = this.#pick(["KEY", "VERSION", "CREATE", "MOD", "VALUE"]);
      // Without an order, etcd applies the limit before it sorts.
      request.sort_order = this.#pick(["ASCEND", "DESCEND", ...request.limit ? [] : ["NONE"]]);
    }
    for (const bound of ["min_mod", "max_mod", "min_create", "max_create"]) {
      if (this.oneIn(12)) request[`${bound}_revision`] = this.#pastRevision();
    }
    if (this.#mayFail(4)) request.revision = this.oneIn(8) ? futureRevision : this.#pastRevision();
    return request;
  }

  #put(): Json {
    const request = { key: this.#pick(keys), value: this.#pick(values), prev_kv: this.oneIn(2) };
    if (!this.#mayFail(2)) return request;
    const lease = this.#pick(leaseIds);
    const options = [
      { lease },
      { lease },
      { ignore_lease: true },
      { ignore_value: true, value: "" },
    ];
    return { ...request, ...this.#pick<object>(options) };
  }

  #delete(span: object): Json {
    return { ...this.oneIn(2) ? span : { key: this.#pick(keys) }, prev_kv: this.oneIn(2) };
  }

  #txn(depth: number): Json {
    const compare = this.#upTo(2, () => this.#compare());
    return { compare, success: this.#branch(depth), failure: this.#branch(depth) };
  }

  /** etcd overlooks duplicate keys in open-ended deletes and between sibling transactions, so it has neither. */
  #branch(depth: number): Json[] {
    const operations = this.#upTo(depth + 1, (): Json => {
      if (this.oneIn(2)) return { request_put: this.#put() };
      if (this.oneIn(3)) return { request_delete_range: this.#delete(this.#boundedSpan()) };
      return { request_range: this.#range() };
    });
    if (depth === 0 || !this.oneIn(4)) return operations;
    const position = this.#random.below(operations.length + 1);
    return operations.toSpliced(position, 0, { request_txn: this.#txn(depth - 1) });
  }

  #compare(): Json {
    const revision = this.oneIn(3) ? 0 : this.#pastRevision();
    return {
      ...this.oneIn(4) ? this.#anySpan() : { key: this.#pick(keys) },
      result: this.#pick(["EQUAL", "NOT_EQUAL", "LESS", "GREATER"]),
      ...this.#pick<object>([
        { target: "VALUE", value: this.#pick(values) },
        { target: "VERSION", version: this.#random.below(3) },
        { target: "CREATE", create_revision: revision },
        { target: "MOD", mod_revision: revision },
        { target: "LEASE", lease: this.oneIn(2) ? "0" : this.#pick(leaseIds) },
      ]),
    };
  }

  /** Includes single keys, and ranges that are open-ended, empty or reversed. */
  #anySpan(): object {
    const key = this.#pick(keys);
    return this.#pick([
      { key },
      { key, range_end: "\0" },
      { key, range_end: this.#pick(keys) },
      { key: keys[0], range_end: "\0" },
      this.#boundedSpan(),
    ]);
  }

  #boundedSpan(): object {
    const [key, last] = [this.#pick(keys), this.#pick(keys)].sort();
    return { key, range_end: `${last}\0` };
  }

  #pastRevision(): number {
    const { first, current } = this.#history;
    return Math.max(first, current - this.#random.below(this.oneIn(3) ? 50 : 8));
  }

  #mayFail(oneIn: number): boolean {
    if (this.#hasFalliblePart) return false;
    return this.#hasFalliblePart = this.oneIn(oneIn);
  }

  #upTo(countMax: number, make: () => Json): Json[] {
    return Array.from({ length: this.#random.below(countMax + 1) }, make);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)];
  }
}
