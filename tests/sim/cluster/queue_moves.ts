/**
 * The part of the queue workload that moves a job by key, and stores results under its ID.
 *
 * Each round has two queues of its own. Whatever requests were lost, its job is either finished or counted in one of
 * them, no result counts as a job there, and a purge deletes no result.
 *
 * @module
 */
import type { QueueLedger } from "./queue_ledger.ts";

type Depth = Readonly<Record<"ready" | "delayed" | "leased" | "dead", number>>;

const roundCountMax = 2;

/** Runs the rounds, and judges them. */
export class QueueMoves {
  readonly #ledger: QueueLedger;
  /** The prefixes of the rounds whose job was enqueued. */
  readonly #roots: string[] = [];
  #roundCount = 0;

  constructor(ledger: QueueLedger) {
    this.#ledger = ledger;
  }

  async step(): Promise<void> {
    const { requests, stage: { random } } = this.#ledger;
    if (random.below(3) > 0 || this.#roundCount === roundCountMax) return;
    const root = `queues/moves/r${this.#roundCount++}/`;
    const added = await requests.idempotent<{ id: string }>(`POST /v1/queue/${root}slow`, {
      body: 1,
    });
    if (added?.body === undefined) return;
    this.#roots.push(root);
    const { id } = added.body;
    const queue = `${root}fast`;
    await this.#commit([
      { op: "delete", key: `${root}slow/${id}` },
      { op: "set", key: `${queue}/${id}`, value: 1 },
    ]);
    const taken = (await requests.once<{ id: string; jobId?: string }>(
      `POST /v1/queue/${queue}/take?wait=100ms`,
    ))?.body;
    if (taken?.jobId === undefined) return;
    const count = { op: "add", key: `${root}paid/${id}`, value: 1 };
    const key = `${queue}/${taken.id}`;
    // Without the check, an edit that commits after the acknowledgement would create a copy.
    await this.#commit(
      [{ op: "add", key, value: 1 }, count],
      [{
        key: `${root}finished`,
        versionstamp: null,
      }],
    );
    await this.#commit([
      { op: "ack", queue, id: taken.id },
      { op: "set", key: `${queue}/${id}`, value: "a receipt" },
      { op: "set", key: `${root}finished`, value: 1 },
      count,
    ]);
  }

  async judge(): Promise<void> {
    const { requests } = this.#ledger;
    for (const root of this.#roots) {
      const before = await requests.list<unknown>(root);
      await requests.once(`POST /v1/queues/${root}paid/purge?state=waiting`);
      const jobCount = await this.#count(`${root}slow`) + await this.#count(`${root}fast`);
      const after = await requests.list<unknown>(root);
      if (before.keys().some((key) => key.startsWith(`${root}paid/`) && !after.has(key))) {
        this.#ledger.fail(`${root}: a result was purged`);
      }
      // A request without a reply may still commit.
      const isSettled = String([...before]) === String([...after]);
      if (isSettled && jobCount !== (after.has(`${root}finished`) ? 0 : 1)) {
        this.#ledger.fail(`${root} has ${jobCount} jobs: ${JSON.stringify([...after])}`);
      }
    }
  }

  async #count(queue: string): Promise<number> {
    for (;;) {
      const depth = (await this.#ledger.requests.once<Depth>(`GET /v1/queue/${queue}?fresh`))?.body;
      if (depth !== undefined) return depth.ready + depth.delayed + depth.leased + depth.dead;
    }
  }

  async #commit(mutations: readonly object[], checks: readonly object[] = []): Promise<void> {
    await this.#ledger.requests.idempotent("POST /v1/txn", {
      body: { checks, mutations },
      codes: ["delivery_lost", "check_failed"],
    });
  }
}
