/**
 * A client of a simulated cluster that runs the transactions, watches and leases behind etcd's API.
 *
 * - Rivals write one key, often across shards. Each response predicts the key's counters, and the next write must
 *   find them. No two writes may follow the same one.
 * - Rivals take a range if it is empty, and must then find themselves alone in it.
 * - A watch must report every acknowledged write below its progress, with an unbroken chain of previous values.
 * - A lease is revoked and granted again at once. The earlier removal must not delete the keys of the next lease.
 *
 * While a member runs an older protocol, the writes are refused and nothing is verified.
 *
 * @module
 */
import {
  create,
  type KeyValue,
  type RequestOp,
  type TxnRequest,
} from "../../support/server/etcd_requests.ts";
import { keyOf, type Store } from "../../../server/etcd/snapshot.ts";
import { runTxn, type TxnResponse } from "../../../server/etcd/txn.ts";
import { Watcher } from "../../../server/etcd/watcher.ts";
import {
  leaseIdOfEtcd,
  type LeaseRequest,
  type LeaseResult,
  prefixRange,
  type WatchEvent,
} from "../../../server/node/mod.ts";
import { RequestError } from "../../../server/wire/errors.ts";
import { ask, type ClusterStage, memberOf, sleep, sleepToBeat, think } from "./cluster_clients.ts";
import { forkStage, keyApart } from "./workload_stage.ts";

const hotKey = "etcd/hot";
const lockPrefix = "etcd/lock/";
const requestMs = 3_000;
const ttlMs = 4_000;

/** The client of one run. */
export class EtcdClient {
  readonly #stage: ClusterStage;
  /** The counters of the hot key by revision, as first seen. */
  readonly #counters = new Map<bigint, string>();
  /** The revisions of the hot key that an acknowledged write has replaced. */
  readonly #replaced = new Set<bigint>();
  #leaseId = 1n;
  #checkedCount = 0;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "etcd");
  }

  /** Results that were verified. */
  get checkedCount(): number {
    return this.#checkedCount;
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    const stage = this.#stage;
    const steps = [
      () => this.#race(),
      () => this.#watch(),
      () => Promise.all([this.#lock("a"), this.#lock("b")]),
      () => this.#reuseLease(),
    ];
    while (!stage.isOver) {
      await think(stage, stage.random.below(10 * stage.kind.thinkMsMax));
      await sleepToBeat(stage);
      await steps[stage.random.below(steps.length)]();
    }
  }

  /** Creates the hot key anew with several rivals. Returns the revisions of the acknowledged writes. */
  async #race(): Promise<number[]> {
    if (this.#stage.random.below(2) === 0) {
      await this.#transact({ success: [create.remove(hotKey)] });
    }
    return (await Promise.all([this.#put(), this.#put(), this.#put()])).flat();
  }

  async #put(): Promise<number[]> {
    const stage = this.#stage;
    const own: RequestOp[] = [create.put(hotKey, { prevKv: true }), create.range(hotKey)];
    const far = stage.random.below(4) === 0
      ? []
      : [create.put(keyApart(stage, "etcd/far/", hotKey))];
    const response = await this.#transact({ success: [...far, ...own] });
    if (response === undefined) return [];
    const [put, range] = response.responses.slice(far.length);
    const previous = put.responsePut?.prevKv;
    const [written] = range.responseRange?.kvs ?? [];
    if (previous !== undefined) {
      this.#observe(previous);
      this.#expect(
        !this.#replaced.has(previous.modRevision),
        `two writes follow ${previous.modRevision}`,
      );
      this.#replaced.add(previous.modRevision);
    }
    this.#observe(written);
    return [Number(written.modRevision)];
  }

  #observe({ modRevision, createRevision, version }: KeyValue): void {
    const counters = `${createRevision}/${version}`;
    const known = this.#counters.get(modRevision) ?? counters;
    this.#counters.set(modRevision, known);
    this.#expect(
      known === counters && createRevision > 0n,
      `${modRevision} has ${known} and ${counters}`,
    );
  }

  async #lock(name: string): Promise<void> {
    const response = await this.#transact({
      compare: [create.absent(lockPrefix, true)],
      success: [create.put(lockPrefix + name), create.range(lockPrefix, true)],
      failure: [create.remove(lockPrefix, true), create.range(lockPrefix, true)],
    });
    if (response === undefined) return;
    const keys = response.responses[1].responseRange?.kvs.map(({ key }) => keyOf(key)).join();
    this.#expect(keys === (response.succeeded ? lockPrefix + name : ""), `${name} finds ${keys}`);
  }

  async #watch(): Promise<void> {
    const stage = this.#stage;
    const store = this.#store();
    const member = store && stage.members().find(({ node }) => node?.database === store.database);
    const from = member &&
      await ask(stage, member, async ({ database }) => await database.fresh(store));
    if (store === undefined || from === undefined) return;
    const request = { range: prefixRange(hotKey), from, withPrevious: true, owner: "etcd" };
    const watcher = new Watcher(store, request);
    const events: WatchEvent[] = [];
    const deliver = (batch: readonly WatchEvent[], through: number): Promise<void> => {
      events.push(...batch);
      watcher.position = through;
      return Promise.resolve();
    };
    // Its node may stop, which is no anomaly.
    watcher.follow({ deliver, interrupted: () => {} }).catch(() => {});
    const revisions = await this.#race();
    const last = Math.max(from, ...revisions);
    watcher.requestProgress(last);
    for (let count = 0; count < 20 && watcher.position < last; count++) await sleep(stage, 50);
    watcher.close();
    const isWhole = revisions.every((revision) =>
      revision > watcher.position || events.some(({ version }) => version === revision)
    );
    const isChained = events.slice(1).every(({ previous }, at) =>
      previous?.version === events[at].value?.version
    );
    this.#expect(
      isWhole && isChained,
      `a watch has ${events.map(({ version }) => version)} for ${revisions}`,
    );
  }

  async #reuseLease(): Promise<void> {
    const { random, scheduler } = this.#stage;
    const id = this.#leaseId;
    const lease = leaseIdOfEtcd(id);
    // A request with an unknown outcome may still arrive, so the next turn takes another ID.
    this.#leaseId++;
    for (let turn = 0; turn < 2; turn++) {
      const key = `etcd/leased/${id}/${turn}`;
      const request = { id: random.bytes(16).toHex(), fingerprint: "00".repeat(16) };
      const startMs = scheduler.nowMs;
      const granted = await this.#lease({ op: "grant", lease, token: "", ttlMs, request });
      if (granted?.outcome !== "done") {
        return this.#expect(
          granted?.outcome !== "lease_exists",
          `lease ${id} outlives its revocation`,
        );
      }
      if (await this.#transact({ success: [create.put(key, { lease: id })] }) === undefined) return;
      await sleep(this.#stage, random.below(200));
      const exists = await this.#exists(key);
      const isTimely = scheduler.nowMs - startMs < ttlMs / 2;
      this.#expect(exists !== false || !isTimely, `${key} is gone before its lease`);
      if ((await this.#lease({ op: "revoke", lease, token: "" }))?.outcome !== "done") return;
      if (turn === 1) this.#expect(await this.#exists(key) !== true, `${key} outlives its lease`);
    }
  }

  async #exists(key: string): Promise<boolean | undefined> {
    const response = await this.#transact({ compare: [create.absent(key)] });
    return response && !response.succeeded;
  }

  async #lease(request: LeaseRequest): Promise<LeaseResult | undefined> {
    const member = memberOf(this.#stage);
    return member &&
      await ask(
        this.#stage,
        member,
        ({ database }) => database.lease(request, member.deadline(requestMs)),
      );
  }

  async #transact(parts: Partial<TxnRequest>): Promise<TxnResponse | undefined> {
    const stage = this.#stage;
    const store = this.#store();
    const member = store && stage.members().find(({ node }) => node?.database === store.database);
    const txn = { compare: [], success: [], failure: [], ...parts };
    return member &&
      await ask(stage, member, () =>
        runTxn(txn, store, () => ({})).catch((error) => {
          const codes = ["contended", "outcome_unknown", "lease_not_found"];
          if (error instanceof RequestError && codes.includes(error.code)) return undefined;
          throw error;
        }));
  }

  #store(): Store | undefined {
    const member = memberOf(this.#stage);
    const { node, clock } = member ?? {};
    if (member === undefined || node === undefined || clock === undefined) return undefined;
    const { database } = node;
    const deadline = member.deadline(requestMs);
    const submit: Store["submit"] = (command) => database.run(command, deadline);
    return { database, clock, ...deadline, owner: "etcd", submit, keep: () => {} };
  }

  #expect(isRight: boolean, what: string): void {
    this.#checkedCount++;
    if (!isRight) this.#stage.notes.wrongs.push(`etcd: ${what}`);
  }
}
