/**
 * The etcd workload of a simulated cluster: KV calls, leases whose IDs are reused, and watches that move between
 * nodes and ask for progress.
 *
 * It runs in rounds, each with its own keys and history. With a short retention, an outage may compact the watch that
 * records a history. That leaves only the rest of one round unchecked.
 *
 * @module
 */
import { type ClusterStage, memberOf, sleep, think } from "../cluster_clients.ts";
import { HttpConnections } from "../http_door.ts";
import { forkStage, readPrefix } from "../workload_stage.ts";
import { drawItem, waitUntil } from "../workload_tools.ts";
import {
  etcdAnomalies,
  type EtcdHistory,
  expiringSuffix,
  positionOf,
  ttlSeconds,
  type WatchLog,
} from "./history.ts";
import { under } from "./model.ts";
import { RandomRequests } from "./random_requests.ts";
import { EtcdRecorder } from "./recorder.ts";

const rootPrefix = "etcd/";
const roundMs = 4_000;
const catchUpMsMax = 8_000;
const expiryMsMax = 90_000;

/** The etcd clients of one run. */
export class EtcdClients {
  /** One for each round. */
  readonly histories: EtcdHistory[] = [];
  readonly #stage: ClusterStage;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "etcd");
  }

  /** KV responses that were compared with the model. */
  get checkedCount(): number {
    return this.histories.flatMap(({ calls, watches }) =>
      calls.filter(({ revision }) => revision <= positionOf(watches[0]))
    ).length;
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    const stage = this.#stage;
    while (!stage.isOver) {
      const history = await new Round(stage, this.histories.length).run();
      this.histories.push(history);
      stage.notes.wrongs.push(...etcdAnomalies(history).slice(0, 3).map((text) => `etcd: ${text}`));
      // Growing pauses bound the cost of a long run.
      await think(stage, stage.random.below(5 * this.histories.length * stage.kind.thinkMsMax));
    }
  }

  /** Checks that the abandoned leases take their keys with them. */
  async judge(): Promise<void> {
    const stage = this.#stage;
    const areGone = async (): Promise<boolean> =>
      (await readPrefix(stage, rootPrefix)).every(({ lease }) => lease === undefined);
    if (!await waitUntil(stage, areGone, expiryMsMax)) {
      stage.notes.wrongs.push("etcd: keys outlive their leases");
    }
  }
}

class Round {
  readonly #stage: ClusterStage;
  readonly #prefix: string;
  readonly #leaseIds: readonly number[];
  readonly #recorder: EtcdRecorder;
  #endMs = Infinity;
  /** Set once the writers have finished. */
  #lastRevision = Infinity;

  constructor(stage: ClusterStage, number: number) {
    this.#stage = stage;
    const prefix = this.#prefix = `${rootPrefix}${number}/`;
    this.#leaseIds = [2 * number + 1, 2 * number + 2];
    const requests = [
      { ...under(prefix), prevKv: true },
      under(`${prefix}quiet/`),
      { ...under(prefix), filters: drawItem(stage, [[], [0], [1]]) },
      { key: `${prefix}b/1`, prevKv: true },
      under(`${prefix}a/`),
    ];
    this.#recorder = new EtcdRecorder(
      stage,
      requests.map((request) => ({ request, from: undefined, messages: [] })),
    );
  }

  get #isOver(): boolean {
    return this.#stage.isOver || this.#stage.scheduler.nowMs >= this.#endMs;
  }

  async run(): Promise<EtcdHistory> {
    const { history } = this.#recorder;
    const { watches, calls } = history;
    while (await this.#readAll() === undefined) {
      if (this.#isOver) return history;
      await sleep(this.#stage, 200);
    }
    this.#endMs = this.#stage.scheduler.nowMs + roundMs;
    for (const watch of watches.slice(0, -1)) watch.from = calls[0].revision;
    await Promise.all([
      this.#write(),
      this.#follow(watches.slice(0, 2)),
      this.#follow(watches.slice(2)),
    ]);
    return history;
  }

  async #write(): Promise<void> {
    await Promise.all([
      this.#sendBursts(),
      this.#putExpiring(),
      ...this.#leaseIds.map((id) => this.#useLease(id)),
    ]);
    await this.#readAll();
    this.#lastRevision = Math.max(...this.#recorder.history.calls.map(({ revision }) => revision));
  }

  #readAll(): Promise<number | undefined> {
    return this.#recorder.transact({ success: [{ requestRange: under(this.#prefix) }] });
  }

  async #sendBursts(): Promise<void> {
    const stage = this.#stage;
    const { random, kind } = stage;
    const { history } = this.#recorder;
    const requests = new RandomRequests(random, {
      prefix: this.#prefix,
      leaseIds: this.#leaseIds,
      history,
    });
    const sent: Promise<unknown>[] = [];
    // A call that hangs on one node must not keep the others idle.
    while (!this.#isOver) {
      for (const txn of requests.drawBurst()) {
        sent.push(sleep(stage, random.below(4)).then(() => this.#recorder.transact(txn)));
      }
      await sleep(stage, random.below(Math.min(3 * kind.thinkMsMax, roundMs / 2)));
    }
    await Promise.all(sent);
  }

  /** The event of an expiry comes from an index instead of the log. */
  async #putExpiring(): Promise<void> {
    const { scheduler, random } = this.#stage;
    const door = memberOf(this.#stage)?.door;
    if (door === undefined) return;
    const target = `/v1/kv/${this.#prefix}${expiringSuffix}?ttl=${100 + random.below(roundMs)}ms`;
    const request = {
      method: "PUT",
      target,
      headers: { "content-type": "text/plain", "idempotency-key": `etcd.${this.#leaseIds[0]}` },
      body: "x",
    };
    await Promise.race([
      new HttpConnections(scheduler, random, 0).send(door, request),
      sleep(this.#stage, roundMs),
    ]);
  }

  /** Only odd IDs are revoked, so nothing excuses an early end of the others. */
  async #useLease(id: number): Promise<void> {
    const stage = this.#stage;
    const kinds = [
      "Grant",
      "KeepAlive",
      "TimeToLive",
      id % 2 === 1 ? "Revoke" : "KeepAlive",
    ] as const;
    for (let kind: typeof kinds[number] = "Grant"; !this.#isOver; kind = drawItem(stage, kinds)) {
      await this.#recorder.lease(kind, id);
      if (kind === "Revoke") {
        await this.#recorder.lease(drawItem(stage, ["Grant", "Grant", "KeepAlive"]), id);
      }
      const lapseMs = stage.random.below(10) === 0 ? 1_000 * ttlSeconds : 0;
      await sleep(
        stage,
        Math.min(
          lapseMs + stage.random.below(600),
          Math.max(0, this.#endMs - stage.scheduler.nowMs),
        ),
      );
    }
  }

  /** Runs watches on one stream after another, until they have seen the whole round. */
  async #follow(watches: readonly WatchLog[]): Promise<void> {
    const stage = this.#stage;
    const { scheduler, random, kind } = stage;
    const isBehind = (watch: WatchLog): boolean =>
      !watch.isCompacted && positionOf(watch) < this.#lastRevision &&
      scheduler.nowMs < this.#endMs + catchUpMsMax;
    while (watches.some(isBehind)) {
      const stream = this.#recorder.openStream();
      const waiting = watches.filter(isBehind);
      let untilMs = scheduler.nowMs + 300 + random.below(2_000);
      void stream?.ended.then(() => untilMs = 0);
      while (stream !== undefined && scheduler.nowMs < untilMs && watches.some(isBehind)) {
        stream.requestProgress();
        // A watch may thus join while a report is pending.
        await sleep(stage, random.below(5));
        for (const watch of waiting.splice(0, 1 + random.below(2))) stream.add(watch);
        await sleep(stage, random.below(Math.min(2 * kind.thinkMsMax, 400)));
      }
      stream?.cancel();
      await sleep(stage, 20 + random.below(200));
    }
  }
}
