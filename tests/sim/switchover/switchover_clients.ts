/**
 * An application whose real clients list both clusters: batches, transactions, readers, a worker, a lock and a watch.
 *
 * Without faults, no call may fail. With them, a call may run out of time. Only a failover may end a session, the lock
 * or the watch.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { AnkyloError, type Client, type Job, type QueueWorker } from "../../../client/mod.ts";
import type { AbandonedSpan } from "../../../sharding/shard/model/abandoned_span.ts";
import { Ledger, numbersIn } from "./ledger.ts";
import { SiteClients, urlsOf } from "./site_clients.ts";
import type { Site, Sites } from "./sites.ts";

const prefix = "log/";
const batchKeys = [0, 1].map((writer) => [..."abc"].map((name) => `${prefix}${writer}${name}`));
const [ordersKey, doneKey] = [`${prefix}orders`, `${prefix}done`];
const countKey = "order-count";
const idleMsMax = 6_000;
const burstMs = 60;

/** The load on both clusters. */
export class SwitchoverClients {
  readonly counts: Map<string, number> = new Map();
  /** Set before the primary is lost. */
  hasFailedOver = false;
  /** Rejects as soon as a client sees a wrong result. */
  readonly failure: Promise<never>;
  readonly #sites: Sites;
  readonly #process: SiteClients;
  readonly #hasFaults: boolean;
  readonly #ledger = new Ledger();
  readonly #clients: Client[] = [];
  readonly #loops: Promise<void>[] = [];
  readonly #fail: (error: unknown) => void;
  /** The values according to the watch. */
  readonly #watched = new Map<string, number[]>();
  #worker: QueueWorker | undefined;
  #burst = Promise.withResolvers<void>();
  #burstUntilMs = 0;
  #isStopped = false;

  constructor(sites: Sites, { hasFaults }: { readonly hasFaults: boolean }) {
    this.#sites = sites;
    this.#hasFaults = hasFaults;
    this.#process = new SiteClients(sites);
    // The retries of a burst cross from one cluster to the other.
    this.#process.losesResponse = () =>
      hasFaults && sites.random.below(this.#isBursting ? 4 : 30) === 0;
    ({ promise: this.failure, reject: this.#fail } = Promise.withResolvers<never>());
  }

  /** Resolves once the watch is open and the lock is held. */
  start(): Promise<void> {
    return this.#process.enter(async () => {
      const db = this.#connect();
      await Promise.all(batchKeys.flat().map((key) => db.set(key, [])));
      // No failover may lose these keys.
      await this.#sites.clock.sleep(1_500);
      await new Promise<void>((ready) => this.#watch(this.#connect(), ready).catch(this.#fail));
      await new Promise<void>((held) => this.#run(this.#lock(this.#connect(), held)));
      const steps = [
        ...batchKeys.map((keys) => (db: Client) => this.#batch(db, keys)),
        (db: Client) => this.#order(db),
        (db: Client) => this.#read(db),
        this.#sessionReader(),
      ];
      for (const step of steps) {
        const db = this.#connect();
        this.#run(this.#repeat(() => step(db)));
      }
      this.#worker = db.queue<number>("orders").work((job) => this.#work(db, job), {
        concurrency: 4,
        lease: "30s",
        onError: (error) => this.#hasFaults || this.hasFailedOver || this.#fail(error),
      });
      this.#worker.done.catch(this.#fail);
    });
  }

  /** Has all clients send requests back to back, so that some are in flight at the next step. */
  burst(): void {
    this.#burstUntilMs = this.#sites.clock.monotonicMs() + burstMs;
    this.#burst.resolve();
    this.#burst = Promise.withResolvers();
  }

  /** Stops the load, lets the worker and the watch catch up, and checks the primary's data. */
  finish(primary: Site, lost: AbandonedSpan | undefined): Promise<void> {
    return this.#process.enter(async () => {
      this.#isStopped = true;
      this.burst();
      await Promise.all(this.#loops);
      const queue = this.#connect().queue("orders");
      await this.#sites.until(async () => {
        await this.#sites.clock.sleep(1_000);
        const { ready, delayed, leased } = await queue.stats({ fresh: true });
        return ready + delayed + leased === 0;
      });
      const values = await primary.contents();
      this.#ledger.check(values, lost);
      const [orders, done] = [ordersKey, doneKey].map((key) => numbersIn(values.get(key)).sort());
      deepEqual(done, orders, `Each job must take effect once: ${done} for ${orders}`);
      equal(Number(values.get(countKey) ?? 0), orders.length, "Transactions are serializable");
      const isWatched = ([key, text]: [string, string]): boolean =>
        !key.startsWith(prefix) || `${this.#watched.get(key)}` === `${numbersIn(text)}`;
      await this.#sites.until(() => [...values].every(isWatched), 30_000);
      await this.#worker?.stop();
      await Promise.all(this.#clients.map((db) => db.close()));
    });
  }

  get #isBursting(): boolean {
    return this.#sites.clock.monotonicMs() < this.#burstUntilMs;
  }

  /** Returns a client with the URLs in a random rotation. */
  #connect(): Client {
    const { all, random } = this.#sites;
    const urls = urlsOf(...all);
    urls.push(...urls.splice(0, random.below(urls.length)));
    const timeout = this.#hasFaults ? "60s" : undefined;
    const db = this.#process.connect(urls, { timeout, routing: random.below(2) === 0 });
    this.#clients.push(db);
    return db;
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  #run(loop: Promise<void>): void {
    this.#loops.push(loop.catch(this.#fail));
  }

  async #repeat(step: () => Promise<unknown>): Promise<void> {
    const { clock, random } = this.#sites;
    while (!this.#isStopped) {
      await step();
      if (!this.#isBursting) {
        await Promise.race([clock.sleep(random.below(idleMsMax)), this.#burst.promise]);
      }
      await clock.sleep(random.below(15));
    }
  }

  /** Returns the code of a failure that the faults so far explain, and throws any other. */
  #excuse(error: unknown): string {
    const allowed = this.hasFailedOver
      ? ["unavailable", "unknown", "gone"]
      : this.#hasFaults
      ? ["unavailable", "unknown"]
      : [];
    if (!(error instanceof AnkyloError) || !allowed.includes(error.code)) throw error;
    this.#count(`call ${error.code}`);
    return error.code;
  }

  /** Records a write. `send` returns its versionstamp, or a later one. */
  async #write(keys: readonly string[], send: (text: string) => Promise<string>): Promise<void> {
    const write = this.#ledger.begin(keys);
    try {
      write.version = parseInt((await send(`${write.number},`)).slice(0, 16), 16);
      write.outcome = "acknowledged";
      this.#count("writes");
    } catch (error) {
      if (this.#excuse(error) !== "unknown") write.outcome = "refused";
    }
  }

  /** Sends one batch, in which a key may occur twice. Each key's next write follows as soon as it may. */
  async #batch(db: Client, keys: readonly string[]): Promise<void> {
    const { random } = this.#sites;
    await Promise.all([...keys, ...keys.slice(0, random.below(2))].map(async (key) => {
      for (let left = 1 + random.below(2); left > 0; left--) {
        // Unlike `append`, a patch is batched.
        await this.#write(
          [key],
          (text) => db.patch(key, [{ op: "add", path: "/-", value: parseInt(text) }]),
        );
      }
    }));
  }

  #order(db: Client): Promise<void> {
    const keys = [ordersKey, `${prefix}invoices`];
    return this.#write(keys, async (text) => {
      const id = parseInt(text);
      await db.transaction(async (tx) => {
        tx.set(countKey, (await tx.get<number>(countKey) ?? 0) + 1);
        for (const key of keys) tx.append(key, text);
        tx.set(`user/${id}`, { id }).enqueue("orders", id, { attempts: 99, backoff: "1s" });
      });
      return db.session;
    });
  }

  async #work(db: Client, job: Job<number>): Promise<void> {
    const { clock, random } = this.#sites;
    if (job.tries > 1 && !this.#hasFaults && !this.hasFailedOver) {
      this.#fail(new Error(`Job ${job.value} was delivered again`));
    }
    await clock.sleep(random.below(1_500));
    await db.atomic().append(doneKey, `${job.value},`).ack(job).commit();
    this.#count("jobs");
  }

  /** Reads what other clients write, sometimes as a process that has just started. */
  async #read(running: Client): Promise<void> {
    const { clock, random } = this.#sites;
    const db = random.below(3) === 0 ? this.#connect() : running;
    const key = batchKeys[random.below(batchKeys.length)][0];
    const reads = Object.entries({
      get: () => db.get(key),
      list: async () => (await Array.fromAsync(db.list({ prefix: key }))).at(0)?.value,
      transaction: () => db.transaction((tx) => tx.get(key)),
    });
    const [name, read] = reads[random.below(reads.length)];
    const saw = this.#ledger.beginRead(key, `${name} at ${clock.monotonicMs()}`);
    await read().then(
      (value) => (saw(value), this.#count("reads")),
      (error) => this.#excuse(error),
    );
  }

  /** Returns a step that carries a session to a random node of either cluster. */
  #sessionReader(): (db: Client) => Promise<void> {
    const { all, random } = this.#sites;
    const [[key]] = batchKeys;
    return async (db) => {
      const seen = numbersIn(await db.get(key).catch((error) => void this.#excuse(error)));
      const urls = urlsOf(...all);
      const url = urls[random.below(urls.length)];
      const other = this.#process.connect([url], {
        session: db.session,
        timeout: "2s",
        routing: false,
      });
      const options = random.below(2) === 0 ? {} : { maxStaleness: "any" } as const;
      const found = await other.get(key, options).then(numbersIn, (error) => {
        if (error.code !== "unavailable") this.#excuse(error);
      });
      if (found === undefined) return;
      deepEqual(
        found.slice(0, seen.length),
        seen,
        `Session ${db.session} has read ${found} after ${seen} on ${url}, with ${
          JSON.stringify(options)
        }`,
      );
      this.#count("session reads");
    };
  }

  async #lock(db: Client, held: () => void): Promise<void> {
    const key = `${prefix}locked`;
    // The lease must outlast the longest outage.
    const lease = this.#hasFaults ? "10m" : "10s";
    try {
      await db.lock("leader", (lock) => {
        held();
        return this.#repeat(async () => {
          lock.signal.throwIfAborted();
          // A list advances the session beyond the last write.
          await db.count({ prefix }).catch((error) => this.#excuse(error));
          await this.#write([key], (text) => db.atomic().fence(lock).append(key, text).commit());
        });
      }, { lease });
    } catch (error) {
      if (!this.hasFailedOver) throw new Error(`The lock was lost: ${error}`, { cause: error });
      if ((error as AnkyloError).code !== "conflict") this.#excuse(error);
      this.#count("lock ended by the failover");
    }
  }

  /** Checks that each event adds exactly one write to its key. */
  async #watch(db: Client, ready: () => void): Promise<void> {
    for (;;) {
      try {
        let lastVersion: string | undefined;
        const onReady = (version: string): void => {
          lastVersion = version;
          ready();
        };
        for await (const change of db.watch({ prefix }, { initial: true, onReady })) {
          ok(change.type === "set", `Unexpected ${change.type}`);
          const [before, after] = [this.#watched.get(change.key), numbersIn(change.value)];
          this.#watched.set(change.key, after);
          if (lastVersion === undefined) continue;
          deepEqual(after.slice(0, -1), before ?? [], `A gap or a repeat in ${change.key}`);
          ok(change.version >= lastVersion, "Events are out of order");
          lastVersion = change.version;
          this.#count("events");
        }
        return;
      } catch (error) {
        if (!this.hasFailedOver) throw error;
        this.#excuse(error);
        this.#count("watch ended by the failover");
        this.#watched.clear();
      }
    }
  }
}
