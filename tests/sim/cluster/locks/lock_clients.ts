/**
 * Clients of a simulated cluster that take a lock for short tasks, and one that holds a lease. They run the real
 * client over HTTP. `holdings.ts` and `fenced_writes.ts` have the checks of safety,
 * and `contenders.ts` those of progress.
 *
 * @module
 */
import { clientFaults, type ClientProcess } from "../client_process.ts";
import { type ClusterStage, sleep, think } from "../cluster_clients.ts";
import { drawItem, forkStage } from "../workload_tools.ts";
import { Contenders, workUntil } from "./contenders.ts";
import type { FencedCounts, FencedWriter } from "./fenced_writes.ts";
import { Holdings } from "./holdings.ts";

const contenderCount = 2;
const ttlsMs = [500, 1_000, 1_000, 2_000];
/** A lease expires by its leader's monotonic clock, which may not use up the holder's margin of 10%. */
const leaseRateMax = 1.1;

/** The lock clients of one run. */
export class LockClients {
  readonly #stage: ClusterStage;
  readonly #contenders: Contenders;
  readonly #leases: Holdings;
  #callCount = 0;
  #hasFastClock = false;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "locks");
    this.#contenders = new Contenders(this.#stage, "task");
    this.#leases = new Holdings(this.#stage, () => !this.#noteFastClocks());
  }

  /** Locks and leases that were held. */
  get checkedCount(): number {
    return this.#contenders.holdings.count + this.#leases.count;
  }

  get fencedCounts(): FencedCounts {
    return this.#contenders.writes.counts;
  }

  /** Runs until the stage is over. */
  run(): Promise<void> {
    const contenders = this.#contenders;
    for (let count = 0; count < contenderCount; count++) {
      contenders.repeat((process) => this.#lock(process));
    }
    contenders.repeat((process) => this.#lease(process));
    return contenders.run();
  }

  /** Checks that the lock is available again. The cluster must be healthy. */
  async judge(): Promise<void> {
    await this.#contenders.judge();
    this.#contenders.close();
  }

  async #lock(process: ClientProcess): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    await think(stage, random.below(8 * stage.kind.thinkMsMax));
    if (stage.isOver) return;
    const ttlMs = drawItem(stage, ttlsMs);
    await this.#contenders.contend(process, {
      holder: `task.${++this.#callCount}`,
      ttlMs,
      holdMs: random.below(ttlMs),
      wait: drawItem(stage, ["0s", "700ms", undefined, undefined, undefined] as const),
      cancelMs: random.below(8) === 0 ? random.below(ttlMs) : undefined,
    });
  }

  /** Registers a key under a lease, and suffers a fault. */
  async #lease(process: ClientProcess): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    await think(stage, random.below(30 * stage.kind.thinkMsMax));
    if (stage.isOver) return;
    const value = `${++this.#callCount}`;
    const key = `registered/${value}`;
    const { writes } = this.#contenders;
    let fault: Promise<void> | undefined;
    let writer: FencedWriter | undefined;
    let writing: Promise<void> | undefined;
    await this.#contenders.use(process, async (db) => {
      try {
        await using holding = await db.lease("1s", { timeout: "1s" });
        await db.set(key, value, { lease: holding, timeout: "1s" });
        using watched = this.#leases.begin({ key, value, process, holding, graceMs: 0 });
        writer = { key, value, process, fence: holding, isHealthy: watched.isHealthy };
        writing = writes.write(writer, random.below(1_500));
        fault = sleep(stage, random.below(1_000))
          .then(() => process.suffer(drawItem(stage, clientFaults), 500 + random.below(1_500)));
        await workUntil(process, holding, fault);
        if (random.below(2) === 0) return;
        // A holder that has been away writes before it revokes the lease.
        await fault;
        await writes.write(writer);
      } catch (error) {
        // An outage may end the lease before its first use.
        if ((error as { readonly code?: string }).code !== "gone") throw error;
      }
    });
    await Promise.all([fault, writing]);
    if (writer !== undefined) await writes.write(writer);
  }

  /** Returns true if any member so far has had a fast clock. */
  #noteFastClocks(): boolean {
    const members = this.#stage.members();
    return this.#hasFastClock ||= members.some(({ setting }) => setting.rate > leaseRateMax);
  }
}
