/**
 * Clients of a simulated cluster that compete for a few keys, in bursts: hot counters, transfers with and without
 * checks, and a key that many check and few write. They retry under the same identity, sometimes on two nodes at once.
 * `shards/ledger.ts` judges the history.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { type CommandResult, prefixRange, type StoredValue } from "../../../server/node/mod.ts";
import { type Booking, type Counted, whyUnbalanced } from "../shards/ledger.ts";
import { ask, type ClusterStage, memberOf, sleep, text, think, write } from "./cluster_clients.ts";

const prefix = "hot/";
const counters = [0, 1, 2].map((number) => `${prefix}total/${number}`);
const accounts = [0, 1, 2].map((number) => `${prefix}account/${number}`);
const guard = `${prefix}guard`;
const requestMs = 3_000;
const attemptCountMax = 3;
const burstSizeMax = 8;
const decoder = new TextDecoder();

/** The contending clients of one run. */
export class ContendedClients {
  readonly #stage: ClusterStage;
  readonly #bookings: Booking[] = [];
  /** The newest version of each key that a client was told of. */
  readonly #versions = new Map<string, number>();

  constructor(stage: ClusterStage) {
    this.#stage = stage;
  }

  /** Sends bursts until the stage is over. */
  async run(): Promise<void> {
    const { random, kind } = this.#stage;
    while (!this.#stage.isOver) {
      await think(this.#stage, random.below(8 * kind.thinkMsMax));
      await this.burst(2 + random.below(burstSizeMax - 1));
    }
  }

  /** Runs some transactions at nearly the same time. */
  async burst(size: number): Promise<void> {
    const stage = this.#stage;
    await Promise.all(Array.from({ length: size }, async () => {
      await sleep(stage, stage.random.below(4));
      await this.#book(this.#draw());
    }));
  }

  /** Compares the history with the final state. */
  async judge(): Promise<void> {
    const stage = this.#stage;
    const final = new Map<string, Counted>();
    const { start, end } = prefixRange(prefix);
    for (let from: string | undefined = start; from !== undefined;) {
      const member = memberOf(stage);
      const range: { start: string; end?: string } = { start: from, end };
      const page = member && await ask(
        stage,
        member,
        (node) => node.database.scan(range, { ...member.deadline(requestMs), limit: 10_000 }),
      );
      if (page === undefined) {
        await sleep(stage, 100);
        continue;
      }
      for (const entry of page.entries) {
        const isReceipt = entry.key.startsWith(`${prefix}receipt/`);
        const { version, bytes } = entry;
        final.set(entry.key, isReceipt ? { value: bytes.length, version } : countedOf(entry));
      }
      from = page.hasMore ? `${page.entries.at(-1)?.key}\0` : undefined;
    }
    equal(whyUnbalanced(this.#bookings, final), undefined);
  }

  #draw(): Booking {
    const { random } = this.#stage;
    const some = (keys: readonly string[], count: number) => {
      const first = random.below(keys.length);
      return keys.slice(0, count).map((_, at) => keys[(first + at) % keys.length]);
    };
    const checkOf = (key: string) => ({ key, version: this.#versions.get(key) ?? null });
    const choice = random.below(16);
    const [from, to] = some(accounts, 2);
    const keys = choice < 1 ? [guard] : choice < 7 ? [from, to] : some(counters, 1 + choice % 3);
    const booking = {
      receipt: `${prefix}receipt/${this.#bookings.length}`,
      additions: keys.map((key) => [key, key === from ? -1 : 1] as const),
      checks: choice < 1
        ? []
        : choice < 4
        ? keys.map(checkOf)
        : choice < 12
        ? []
        : [checkOf(guard)],
      reads: random.below(3) === 0 ? some([...counters, ...accounts], 2) : [],
      results: [],
      isInDoubt: false,
    };
    // A check that often fails, on a transaction that also writes the counters.
    if (choice === 7) booking.checks.push(checkOf(from));
    this.#bookings.push(booking);
    return booking;
  }

  async #book(booking: Booking): Promise<void> {
    const stage = this.#stage;
    const { receipt, additions, checks, reads } = booking;
    const mark = { op: "append", key: receipt, value: text("x") } as const;
    const adds = additions.map(([key, operand]) => ({ op: "add", key, operand } as const));
    const mutations = stage.random.below(2) === 0 ? [mark, ...adds] : [...adds, mark];
    const request = { id: stage.random.bytes(16), fingerprint: new Uint8Array(16) };
    const attempt = async (delayMs: number) => {
      if (delayMs > 0) await sleep(stage, delayMs);
      const member = memberOf(stage);
      if (member === undefined) return;
      const outcome = await write(stage, member, async (node) => {
        const options = { ...member.deadline(requestMs), request };
        const command = { kind: "transaction", checks, mutations, reads } as const;
        const result = await node.database.run(command, options);
        this.#note(booking, result);
        return result;
      });
      booking.isInDoubt ||= outcome === "unknown";
    };
    if (stage.random.below(4) === 0) await Promise.all([0, stage.random.below(20)].map(attempt));
    for (let count = 0; count < attemptCountMax && booking.results.length === 0; count++) {
      if (!stage.isOver) await attempt(count * 50);
    }
  }

  #note(booking: Booking, result: CommandResult): void {
    if (result.outcome === "check_failed") return void booking.results.push(null);
    if (result.outcome !== "committed") {
      return void this.#stage.notes.wrongs.push(`${booking.receipt} is ${result.outcome}`);
    }
    const { version, numbers = [], reads } = result;
    booking.results.push({ version, sums: numbers.map(Number), reads: reads.map(countedOf) });
    for (const [key] of booking.additions) {
      this.#versions.set(key, Math.max(version, this.#versions.get(key) ?? 0));
    }
  }
}

function countedOf(found: Pick<StoredValue, "bytes" | "version"> | undefined): Counted {
  return found === undefined
    ? { value: 0, version: null }
    : { value: Number(decoder.decode(found.bytes)), version: found.version };
}
