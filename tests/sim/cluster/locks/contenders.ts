/**
 * Processes that compete for one lock through the real client, and suffer faults while they hold it or wait for it.
 *
 * @module
 */
import {
  AnkyloError,
  type Client,
  type Holding,
  type LockOptions,
} from "../../../../client/mod.ts";
import { clientFaults, ClientProcess } from "../client_process.ts";
import { type ClusterStage, sleep } from "../cluster_clients.ts";
import { AimedTransfers, drawItem, inBackground, waitUntil } from "../workload_tools.ts";
import { ClockMonitor } from "./clock_monitor.ts";
import { type FencedWriter, FencedWrites, passingCodes } from "./fenced_writes.ts";
import { Holdings } from "./holdings.ts";

/** One call of `lock()`. */
export interface LockCall {
  /** Unique among the calls for this lock. */
  readonly holder: string;
  readonly ttlMs: number;
  /** How long it works with the lock. */
  readonly holdMs: number;
  readonly wait?: LockOptions["wait"];
  /** Time after which it aborts its own call. */
  readonly cancelMs?: number;
  /** Set to inject no fault. */
  readonly isSpared?: boolean;
}

/** Time for all waiters to get the lock in a healthy cluster. One may need 15 s to notice a silent watch. */
const progressMsMax = 50_000;
const cancellation = new Error("Cancelled");

/** The contenders for one lock. */
export class Contenders {
  readonly key: string;
  readonly clocks: ClockMonitor;
  readonly holdings: Holdings;
  readonly writes: FencedWrites;
  readonly #stage: ClusterStage;
  readonly #name: string;
  readonly #transfers: AimedTransfers;
  readonly #processes = new Set<ClientProcess>();
  #busyCount = 0;

  constructor(stage: ClusterStage, name: string) {
    this.#stage = stage;
    this.#name = name;
    this.key = `lock/${name}`;
    this.clocks = new ClockMonitor(stage);
    this.holdings = new Holdings(stage, () => this.clocks.isSound);
    this.writes = new FencedWrites(stage, name);
    this.#transfers = new AimedTransfers(stage, drawItem(stage, [0, 0, 2]));
  }

  /** Starts a process, which `close` ends. */
  spawn(): ClientProcess {
    const process = new ClientProcess(this.#stage);
    this.#processes.add(process);
    return process;
  }

  /** Repeats a step in the background until the stage is over. A process that has crashed is replaced. */
  repeat(step: (process: ClientProcess) => Promise<void>): void {
    const stage = this.#stage;
    const loop = async () => {
      for (let process = this.spawn(); !stage.isOver; await sleep(stage, 1)) {
        if (!process.isAlive) process = this.spawn();
        await step(process);
      }
    };
    this.#busyCount++;
    inBackground(stage, loop().finally(() => this.#busyCount--));
  }

  /** Resolves when the stage is over, and the calls in progress have had some time to finish. */
  async run(): Promise<void> {
    await this.clocks.run();
    await waitUntil(this.#stage, () => this.#busyCount === 0, 5_000);
  }

  /** Calls `lock()` once. Returns the fencing token, if it got the lock. */
  async contend(process: ClientProcess, call: LockCall): Promise<string | undefined> {
    const stage = this.#stage;
    const { random } = stage;
    const { holder, ttlMs, holdMs, wait, cancelMs, isSpared = false } = call;
    const graceMs = isSpared || random.below(4) > 0 ? 0 : random.below(Math.floor(ttlMs / 3));
    const floor = this.holdings.lastToken;
    const cancelling = new AbortController();
    const { signal } = cancelling;
    const options = { holder, lease: `${ttlMs}ms`, grace: `${graceMs}ms`, wait, signal } as const;
    const cancel = () => process.enter(() => cancelling.abort(cancellation));
    if (cancelMs !== undefined) process.clock.setTimer(cancelMs, cancel);
    // This one usually meets a waiter.
    const early = isSpared || random.below(8) > 0 ? undefined : this.#strike(process, ttlMs);
    let late: Promise<void> | undefined;
    let token: string | undefined;
    let writer: FencedWriter | undefined;
    let writing: Promise<void> | undefined;
    let hasLost = false;
    await this.use(process, (db) =>
      db.lock(this.#name, async (holding) => {
        token = holding.token;
        const claim = { key: this.key, value: `held by ${holder}`, process, holding, graceMs };
        using watched = this.holdings.begin({ ...claim, fencing: { token, floor } });
        writer = { ...claim, fence: holding, isHealthy: watched.isHealthy };
        if (!isSpared && random.below(2) === 0) {
          writing = this.writes.write(writer, random.below(holdMs + 1));
        }
        if (!isSpared && !early && random.below(3) === 0) late = this.#strike(process, ttlMs);
        await workUntil(process, holding, Promise.all([process.clock.sleep(holdMs), late]));
        hasLost = holding.signal.aborted;
      }, options).catch((error) => {
        if (wait === undefined || error?.code !== "conflict") throw error;
      }));
    await Promise.all([early, late, writing]);
    // A former holder writes as if it had noticed nothing.
    if (writer !== undefined && !isSpared && (hasLost || random.below(8) === 0)) {
      await this.writes.write(writer);
    }
    return token;
  }

  /** Runs work in a process, and notes a failure that no fault explains. */
  async use(process: ClientProcess, work: (db: Client) => Promise<unknown>): Promise<void> {
    try {
      await process.run(work);
    } catch (error) {
      const isPassing = error instanceof AnkyloError && passingCodes.includes(error.code);
      if (isPassing || error === cancellation) return;
      const stack = error instanceof Error ? error.stack : error;
      this.#stage.notes.wrongs.push(`A client of ${this.key} fails with ${stack}`);
    }
  }

  /**
   * Checks that every call in progress ends, and that a new one gets the lock. The cluster must be healthy.
   *
   * @returns The last token; undefined after a failure, or if wrong clocks may keep an abandoned lock for hours.
   */
  async judge(): Promise<string | undefined> {
    const stage = this.#stage;
    const { notes } = stage;
    if (!notes.isTimeKept) return undefined;
    const process = this.spawn();
    let token: string | undefined;
    let count = 0;
    const acquire = async () => {
      if (this.#busyCount > 0) return false;
      const call = { holder: `last.${count++}`, ttlMs: 5_000, holdMs: 0, isSpared: true };
      token = await this.contend(process, { ...call, wait: "6s" });
      return token !== undefined;
    };
    if (await waitUntil(stage, acquire, progressMsMax)) return token;
    notes.wrongs.push(`Nobody gets ${this.key}, with ${this.#busyCount} earlier calls in progress`);
    return undefined;
  }

  /** Ends all processes. */
  close(): void {
    for (const process of this.#processes) process.kill();
  }

  /** Injects a fault that may outlast a TTL. The leadership may move before that TTL ends. */
  async #strike(process: ClientProcess, ttlMs: number): Promise<void> {
    const stage = this.#stage;
    await sleep(stage, stage.random.below(Math.ceil(ttlMs / 2)));
    if (stage.isOver) return;
    const durationMs = ttlMs / 2 + stage.random.below(2 * ttlMs);
    const fault = process.suffer(drawItem(stage, clientFaults), durationMs);
    await sleep(stage, ttlMs / 2);
    const target = this.clocks.isSound ? await this.#transfers.drawTarget(this.key) : undefined;
    if (target !== undefined) this.#transfers.start(target);
    await fault;
  }
}

/** Resolves when some work is done or the signal has aborted, but only while the process is running. */
export async function workUntil(
  process: ClientProcess,
  { signal }: Holding,
  work: Promise<unknown>,
): Promise<void> {
  const aborted = new Promise((resolve) => signal.addEventListener("abort", resolve));
  if (!signal.aborted) await Promise.race([work, aborted]);
  await process.clock.sleep(0);
}
