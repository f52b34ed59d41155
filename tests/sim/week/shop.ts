/**
 * An application that is built from the manual's programs, and the checks of what it has observed.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { AnkyloError, type Client, type HeldLock, type QueueWorker } from "../../../client/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { Consumer } from "./consumer.ts";
import type { Programs } from "./programs.ts";

const initialStock = 1_000_000;
const priceCents = 250;
/** More than the first page of a list. */
const catalogCount = 150;

/** The payment provider's lost response, after which the worker retries. */
class ProviderError extends Error {}

/** Two processes: one serves customers, and the other runs the workers, the scheduler and the watches. */
export class Shop {
  /** While this is set, calls may fail with `quota_exceeded`. */
  isOverQuota = false;
  refusedCount = 0;
  /** External services wait for this before they respond. */
  stall: Promise<void> | undefined;
  /** Must see every change of an invoice. */
  readonly ledger: Consumer;
  /** Needs only the current accounts, and is switched off at night. */
  readonly search: Consumer;
  readonly #programs: Programs;
  readonly #clock: Clock;
  readonly #web: Client;
  readonly #backend: Client;
  readonly #failures: string[] = [];
  /** The IDs of the acknowledged calls. */
  readonly #done = {
    orders: [] as string[],
    accounts: [] as string[],
    invoices: [] as string[],
    tasks: [] as string[],
  };
  readonly #charges = new Set<string>();
  /** The account of each event ID that the other system has received. */
  readonly #events = new Map<string, string>();
  /** The last acknowledged text of each article, and the last one that was indexed. */
  readonly #articles = new Map<string, string>();
  readonly #indexed = new Map<string, string | undefined>();
  #cancelledCount = 0;
  readonly #terms: HeldLock[] = [];
  readonly #closing = new AbortController();
  #workers: QueueWorker[] = [];
  #campaign: Promise<void> | undefined;
  #customerCount = 0;

  constructor(
    programs: Programs,
    { clock, connect }: { readonly clock: Clock; connect(): Client },
  ) {
    this.#programs = programs;
    this.#clock = clock;
    this.#web = connect();
    this.#backend = connect();
    [this.ledger, this.search] = ["invoice/", "account/"].map((prefix) =>
      new Consumer((copy, signal) =>
        programs.follow(this.#backend, prefix, copy, signal).catch(this.report)
      )
    );
  }

  get customerCount(): number {
    return this.#customerCount;
  }

  /** Records the failure of a call, unless it is expected. */
  readonly report = (error: unknown): void => {
    if (error instanceof ProviderError) return;
    // A worker without `onError` prints only the message.
    const isQuota = error instanceof AnkyloError
      ? error.code === "quota_exceeded"
      : /quota/.test(`${error}`);
    if (this.isOverQuota && isQuota) {
      this.refusedCount++;
    } else {
      this.#failures.push(
        `${Math.round(this.#clock.monotonicMs())} ms: ${(error as Error)?.stack ?? error}`,
      );
    }
  };

  async open(): Promise<void> {
    await this.#web.set("product/mug", { stock: initialStock });
    await Promise.all(
      Array.from({ length: catalogCount }, (_, at) => this.#web.set(`catalog/${at}`, at)),
    );
    this.ledger.start();
    this.#campaign = this.#runForLeader(this.#backend, this.#closing.signal);
    this.#workers = [
      this.#programs.indexArticles(this.#backend, async (id, text) => {
        await Promise.all([this.stall, this.#clock.sleep(500)]);
        this.#indexed.set(id, text);
      }),
      this.#programs.relay(this.#backend, async ({ account }, eventId) => {
        this.#events.set(eventId, account);
        await this.stall;
      }),
      this.#programs.workOnPayments(this.#backend, async (_cents, { idempotencyKey }) => {
        const isNew = !this.#charges.has(idempotencyKey);
        const isLost = isNew && this.#charges.add(idempotencyKey).size % 7 === 0;
        await this.stall;
        if (isLost) throw new ProviderError("The connection was reset");
        return `receipt ${idempotencyKey}`;
      }),
    ];
    await this.#clock.sleep(2_000);
  }

  async #stopWorkers(): Promise<void> {
    this.#checkLeader();
    this.#closing.abort();
    await Promise.all([this.#campaign, ...this.#workers.map((worker) => worker.stop())]);
  }

  async close(): Promise<void> {
    await Promise.all([this.#stopWorkers(), this.ledger.stop(), this.search.stop()]);
    await Promise.all([this.#web.close(), this.#backend.close()]);
  }

  /** Serves customers while something happens. A second instance meanwhile waits to become the leader. */
  async serveDuring(event: () => Promise<unknown>, pauseMs: number): Promise<void> {
    const over = new AbortController();
    const rival = this.#runForLeader(this.#web, over.signal);
    const serve = async (): Promise<void> => {
      while (!over.signal.aborted) {
        await this.serveCustomer().then(() => this.#clock.sleep(pauseMs));
      }
    };
    await Promise.all([serve(), rival, event().finally(() => over.abort())]);
  }

  /** Uses each recipe once. */
  async serveCustomer(): Promise<void> {
    const { buy, createAccount, assignTask } = this.#programs;
    const { orders, accounts, invoices, tasks } = this.#done;
    const id = `c${this.#customerCount++}`;
    const db = this.#web;
    const order = `invoice/${id}`;
    await Promise.all([
      this.#browse(id),
      this.#burst(id),
      this.#programs.saveArticle(db, "news", id).then(() => this.#articles.set("news", id)),
      this.#changeMind(`cancelled-${id}`),
      buy(db, { id, item: "mug", quantity: 1 }).then((isPlaced) => ok(isPlaced && orders.push(id))),
      createAccount(db, id, `${id}@example.org`).then(() => accounts.push(id)),
      assignTask(this.#backend, this.#terms[0], id, "worker").then(() => tasks.push(id)),
      db.atomic().check(order, null).set(order, { state: "placed" })
        .enqueue(db.queue("payments"), { order, cents: priceCents }, { jobId: id }).commit()
        .then(() => invoices.push(id)),
    ].map((call) => call.catch(this.report)));
  }

  /** Makes the watch's consumer, the workers and the reader of a list spend a long time on one item. */
  async slowDown(durationMs: number): Promise<void> {
    const stall = this.stall = this.ledger.stall = this.#clock.sleep(durationMs);
    let count = 0;
    for await (const _ of this.#backend.list({ prefix: "catalog/" })) {
      await stall.then(() => count++);
    }
    equal(count, catalogCount);
  }

  /** Checks that no call has failed, no event was missed, and each effect has happened once. */
  async check(): Promise<void> {
    const db = this.#web;
    const { orders, accounts, invoices, tasks } = this.#done;
    deepEqual(this.#failures.slice(0, 5), []);
    await this.#drain();
    deepEqual(this.#failures.slice(0, 5), []);
    this.#checkLeader();

    const statesOf = (
      id: string,
    ) => [{ state: "placed" }, { state: "paid", receipt: `receipt ${id}` }];
    equal(this.ledger.buildCount, 1, "the watch could not resume");
    deepEqual(this.ledger.values, new Map(invoices.map((id) => [`invoice/${id}`, statesOf(id)])));
    deepEqual(
      this.search.values,
      new Map(accounts.map((id) => [`account/${id}`, [{ email: `${id}@example.org` }]])),
    );
    deepEqual([...this.#events.values()].sort(), accounts.toSorted());
    deepEqual(this.#indexed, this.#articles);

    deepEqual(this.#charges, new Set(invoices));
    equal(await db.get("revenue"), priceCents * invoices.length);
    equal(await db.get("stats/events-sent"), accounts.length);
    deepEqual(await db.get("product/mug"), { stock: initialStock - orders.length });
    equal(await db.count({ prefix: "order/" }), orders.length + this.#cancelledCount);
    equal(await db.count({ prefix: "assignment/" }), tasks.length);
  }

  #checkLeader(): void {
    deepEqual(this.#terms.map(({ signal }) => signal.aborted), [false], "the leader has changed");
  }

  async #drain(): Promise<void> {
    for (const name of ["payments", "outbox", "indexing"]) {
      for (let count = 0;; count++) {
        const { ready, delayed, leased, dead } = await this.#web.queue(name).stats();
        equal(dead, 0, `${name} has dead jobs`);
        if (ready + delayed + leased === 0) break;
        ok(count < 120, `${name} does not drain`);
        await this.#clock.sleep(1_000);
      }
    }
    await this.#clock.sleep(3_000);
  }

  async #browse(user: string): Promise<void> {
    const { signIn, setTheme, resume, signOut } = this.#programs;
    const session = await signIn(this.#web, user);
    await setTheme(this.#web, session, "dark");
    deepEqual(await resume(this.#web, session), { user, theme: "dark" });
    // The other sessions expire.
    if (!user.endsWith("0")) return;
    await signOut(this.#web, session);
    equal(await resume(this.#web, session), undefined);
  }

  async #changeMind(id: string): Promise<void> {
    // The quota could refuse the cancellation of an order that it has admitted.
    if (this.isOverQuota) return;
    const order = `order/${id}`;
    await this.#web.atomic().set(order, { state: "placed" })
      .enqueue("payments", { order, cents: priceCents }, { jobId: `order-${id}`, delay: "1m" })
      .commit();
    ok(await this.#programs.cancelOrder(this.#web, id));
    this.#cancelledCount++;
  }

  async #burst(caller: string): Promise<void> {
    const expected = [true, true, true, false, false];
    deepEqual(
      await Promise.all(expected.map(() => this.#programs.admit(this.#web, caller, 3))),
      expected,
    );
  }

  #runForLeader(db: Client, signal: AbortSignal): Promise<void> {
    return this.#programs.campaign(db, (lock) => {
      this.#terms.push(lock);
      return new Promise((resolve) => lock.signal.addEventListener("abort", () => resolve()));
    }, { signal, onError: this.report });
  }
}
