/**
 * Draws etcd transactions over so few keys that they conflict. No two puts have the same value.
 *
 * @module
 */
import type { Random } from "../../../../storage/env/mod.ts";
import { type EtcdHistory, positionOf } from "./history.ts";
import {
  type Compare,
  compareFields,
  type KeyValue,
  type Operation,
  type Span,
  type Txn,
  under,
} from "./model.ts";

/** What the requests may refer to. */
export interface RequestScope {
  readonly prefix: string;
  readonly leaseIds: readonly number[];
  readonly history: EtcdHistory;
}

/** The requests of one round. */
export class RandomRequests {
  readonly #random: Random;
  readonly #scope: RequestScope;
  #valueCount = 0;

  constructor(random: Random, scope: RequestScope) {
    this.#random = random;
    this.#scope = scope;
  }

  /** Returns transactions to send at the same time. Often they are rivals of one form. */
  drawBurst(): Txn[] {
    const forms = this.#forms(this.#key());
    const common = this.#pick([this.#pick(forms), undefined]);
    return Array.from({ length: 3 }, () => (common ?? this.#pick(forms))());
  }

  #forms(key: string): (() => Txn)[] {
    const lock = under(`${this.#scope.prefix}lock/`);
    const get = { requestRange: { key } };
    return [
      () => ({ success: [this.#pick([get, { requestPut: { key, value: this.#value() } }])] }),
      () => ({ success: [this.#pick([get, this.#put(key)])] }),
      () => ({ success: [this.#range()] }),
      () => ({ success: [this.#delete(this.#span())] }),
      () => ({ success: [this.#put(this.#key("a")), this.#put(this.#key("b")), this.#range()] }),
      () => ({
        success: [{
          requestPut: this.#pick([
            { key, ignoreValue: true },
            { key, value: this.#value(), ignoreLease: true },
          ]),
        }],
      }),
      // An update by Kubernetes.
      () => ({
        compare: [{ key, target: 2, result: 0, modRevision: this.#lastSeen(key)?.modRevision }],
        success: [this.#pick([this.#put(key), this.#delete({ key })])],
        failure: [get],
      }),
      () => ({
        compare: [this.#compare()],
        success: [this.#put(this.#key("a")), this.#delete(this.#span("b")), this.#range()],
        failure: [this.#put(this.#key("b")), {
          requestTxn: {
            compare: [this.#compare()],
            success: [this.#delete(this.#span("a"))],
            failure: [this.#range()],
          },
        }],
      }),
      // Takes a range if it is empty.
      () => ({
        compare: [{ ...lock, target: 1, result: 0, createRevision: 0 }],
        success: [this.#put(this.#key("lock")), { requestRange: lock }],
        failure: [this.#delete(lock)],
      }),
    ];
  }

  #compare(): Compare {
    const span = this.#span();
    const target = this.#random.below(compareFields.length);
    const field = compareFields[target];
    return {
      ...span,
      target,
      result: this.#random.below(4),
      [field]: this.#lastSeen(span.key)?.[field],
    };
  }

  #range(): Operation {
    const { prefix, history: { calls, watches } } = this.#scope;
    const revision = this.#pick([positionOf(watches[0]), this.#pick(calls.slice(-8)).revision]);
    const options = this.#pick([
      {},
      { revision },
      { limit: 2 },
      { limit: 2, sortTarget: this.#random.below(5), sortOrder: this.#pick([1, 2]) },
      this.#pick([{ keysOnly: true }, { countOnly: true }]),
      this.#pick([{ minModRevision: revision }, { maxCreateRevision: revision }]),
    ]);
    return { requestRange: { ...this.#pick([under(prefix), this.#span()]), ...options } };
  }

  #put(key: string): Operation {
    const lease = this.#pick([0, 0, 0, ...this.#scope.leaseIds]);
    return { requestPut: { key, value: this.#value(), lease, prevKv: this.#pick([true, false]) } };
  }

  #delete(span: Span): Operation {
    return { requestDeleteRange: { ...span, prevKv: this.#pick([true, false]) } };
  }

  #lastSeen(key: string): KeyValue | undefined {
    return this.#scope.history.watches[0].messages.flatMap(({ events }) => events)
      .findLast(({ kv }) => kv.key === key)?.kv;
  }

  #span(folder: string = this.#pick(["a", "b"])): Span {
    return this.#pick([{ key: this.#key(folder) }, under(`${this.#scope.prefix}${folder}/`)]);
  }

  #key(folder: string = this.#pick(["a", "b"])): string {
    return `${this.#scope.prefix}${folder}/${this.#random.below(3)}`;
  }

  #value(): string {
    return `v${++this.#valueCount}`;
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)];
  }
}
