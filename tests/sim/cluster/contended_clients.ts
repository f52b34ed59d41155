/**
 * Clients of a simulated cluster that compete for a few keys, in bursts. They retry under the same identity, sometimes
 * on two nodes at once. `shards/ledger.ts` judges the history.
 *
 * - Some bursts use hot counters, transfers with and without checks, and a key that many check and few write.
 * - In the others, all transactions use two **slots**: keys that they delete, create, edit and expect to be absent.
 *   The slots are in different shards, so a round prepares at least one of them. Many transactions fail because of a
 *   third key, so the later members of a round read writes that never commit.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { CommandResult, Mutation, NewValue, StoredValue } from "../../../server/node/mod.ts";
import {
  absent,
  type Booking,
  type BookingResult,
  type Cell,
  type Change,
  whyUnbalanced,
} from "../shards/ledger.ts";
import { type ClusterStage, memberOf, sleep, text, think, write } from "./cluster_clients.ts";
import { forkStage, keyApart, readPrefix } from "./workload_stage.ts";

type Plan = Pick<Booking, "changes" | "checks" | "reads">;

const prefix = "hot/";
const counters = [0, 1, 2].map((number) => `${prefix}total/${number}`);
const accounts = [0, 1, 2].map((number) => `${prefix}account/${number}`);
const guard = `${prefix}guard`;
const slotCount = 4;
const requestMs = 3_000;
const attemptCountMax = 3;
const burstSizeMax = 8;
const runningBurstCountMax = 3;
const decoder = new TextDecoder();

/** The contending clients of one run. */
export class ContendedClients {
  readonly #stage: ClusterStage;
  readonly #bookings: Booking[] = [];
  /** The version of the last write of each key that a client was told of. */
  readonly #versions = new Map<string, number>();

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "contended");
  }

  /** Transactions whose result is compared with the model. */
  get checkedCount(): number {
    return this.#bookings.filter(({ results }) => results.length > 0).length;
  }

  /** Sends bursts until the stage is over. One that a fault has stalled does not hold up the next. */
  async run(): Promise<void> {
    const stage = this.#stage;
    const { random, kind } = stage;
    await Promise.all(Array.from({ length: runningBurstCountMax }, async () => {
      for (;;) {
        await think(stage, random.below(12 * runningBurstCountMax * kind.thinkMsMax));
        if (stage.isOver) return;
        await this.burst(3 + random.below(burstSizeMax - 2));
      }
    }));
  }

  /** Runs some transactions at nearly the same time. */
  async burst(size: number): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    const first = `${prefix}slot/a${random.below(slotCount)}`;
    const slots = random.below(4) === 0 ? [] : [first, keyApart(stage, `${prefix}slot/b`, first)];
    if (slots.length > 0) {
      // The slots are rarely hot yet, so the receiving node may decide this transaction itself.
      const changes = slots.map((key): Change => ({ op: "set", key, value: 0 }));
      await this.#book({ changes, checks: [], reads: [] });
    }
    await Promise.all(Array.from({ length: size }, async () => {
      await sleep(stage, random.below(4));
      await this.#book(slots.length === 0 ? this.#drawAdditions() : this.#drawEdits(slots));
    }));
  }

  /** Compares the history with the final state. */
  async judge(): Promise<void> {
    const final = new Map<string, Cell>();
    for (const entry of await readPrefix(this.#stage, prefix)) {
      const { key, version, bytes } = entry;
      const isReceipt = key.startsWith(`${prefix}receipt/`);
      final.set(key, isReceipt ? { value: bytes.length, version } : cellOf(entry));
    }
    equal(whyUnbalanced(this.#bookings, final), undefined);
  }

  #drawAdditions(): Plan {
    const { random } = this.#stage;
    const choice = random.below(16);
    const [from, to] = this.#some(accounts, 2);
    const keys = choice < 1
      ? [guard]
      : choice < 7
      ? [from, to]
      : this.#some(counters, 1 + choice % 3);
    // With 7, a transaction that writes the counters has a check that often fails.
    const checked = choice >= 12 ? [guard] : choice === 7 ? [from] : choice < 4 ? keys : [];
    const changes = keys.map((key): Change => ({ op: "add", key, amount: key === from ? -1 : 1 }));
    return {
      changes: random.below(6) === 0 ? [...changes, ...this.#drawFailure()] : changes,
      checks: choice < 1 ? [] : checked.map((key) => this.#checkOf(key)),
      reads: random.below(3) === 0 ? this.#some([...counters, ...accounts], 2) : [],
    };
  }

  /** Draws a transaction that treats all slots alike. */
  #drawEdits(slots: readonly string[]): Plan {
    const { random } = this.#stage;
    const value = random.below(2);
    const edits: readonly ((key: string) => Change[])[] = [
      (key) => [{ op: "set", key, value }],
      (key) => [{ op: "set", key, value: "text" }],
      (key) => [{ op: "add", key, amount: 1 }],
      (key) => [{ op: "insert", key, value }],
      (key) => [{ op: "swap", key, from: value, to: 1 - value }],
      () => [],
    ];
    // A delete that commits leaves nothing for the next one, so most of them fail.
    const isDeleting = random.below(5) < 2;
    const isFailing = random.below(5) < (isDeleting ? 4 : 1);
    const changes = isDeleting
      ? slots.map((key): Change => ({ op: "delete", key }))
      : slots.flatMap(edits[random.below(edits.length)]);
    const choice = random.below(isFailing ? 32 : 8);
    const checks = choice < 2
      ? slots.map((key) => ({ key, version: null }))
      : this.#some(slots, choice === 2 ? 1 : 0).map((key) => this.#checkOf(key));
    return {
      changes: isFailing ? [...changes, ...this.#drawFailure()] : changes,
      checks,
      reads: random.below(4) > 0 ? slots : [],
    };
  }

  /** Draws changes that always fail, on a key in any shard. */
  #drawFailure(): Change[] {
    const { random } = this.#stage;
    const key = `${prefix}void/${this.#bookings.length}`;
    return random.below(2) === 0
      ? [{ op: "swap", key, from: 0, to: 1 }]
      : [{ op: "set", key, value: "text" }, { op: "add", key, amount: 1 }];
  }

  #some(keys: readonly string[], count: number): string[] {
    const first = this.#stage.random.below(keys.length);
    return keys.slice(0, count).map((_, at) => keys[(first + at) % keys.length]);
  }

  #checkOf(key: string): Plan["checks"][number] {
    return { key, version: this.#versions.get(key) ?? null };
  }

  async #book(plan: Plan): Promise<void> {
    const stage = this.#stage;
    const booking: Booking = {
      ...plan,
      receipt: `${prefix}receipt/${this.#bookings.length}`,
      results: [],
      startMs: stage.scheduler.nowMs,
      endMs: Infinity,
      isInDoubt: false,
    };
    this.#bookings.push(booking);
    const { receipt, checks, reads } = booking;
    const mark: Mutation = { op: "append", key: receipt, value: text("x") };
    const changes = plan.changes.map(mutationOf);
    const mutations = stage.random.below(2) === 0 ? [mark, ...changes] : [...changes, mark];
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
    if (stage.random.below(4) === 0 && !stage.isOver) {
      await Promise.all([0, stage.random.below(20)].map(attempt));
    }
    for (let count = 0; count < attemptCountMax && booking.results.length === 0; count++) {
      if (!stage.isOver) await attempt(count * 50);
    }
  }

  #note(booking: Booking, given: CommandResult): void {
    const { notes, scheduler } = this.#stage;
    const result = resultOf(given);
    if (result === undefined) {
      return void notes.wrongs.push(`${booking.receipt} is ${given.outcome}`);
    }
    booking.results.push(result);
    booking.endMs = Math.min(booking.endMs, scheduler.nowMs);
    if (result.outcome !== "committed") return;
    for (const { key } of booking.changes) {
      this.#versions.set(key, Math.max(result.version, this.#versions.get(key) ?? 0));
    }
  }
}

function mutationOf(change: Change): Mutation {
  const { key } = change;
  switch (change.op) {
    case "add":
      return { op: "add", key, operand: change.amount };
    case "set":
      return { op: "set", key, value: valueOf(change.value) };
    case "delete":
      return { op: "delete", key };
    case "insert":
      return { op: "overwrite", key, value: valueOf(change.value), condition: { kind: "absent" } };
    case "swap": {
      const operations = [
        { op: "test", path: "", value: change.from },
        { op: "replace", path: "", value: change.to },
      ];
      return { op: "patch", key, patch: text(JSON.stringify(operations)).bytes };
    }
  }
}

/** Returns undefined for an outcome that no transaction of these clients may have. */
function resultOf(result: CommandResult): BookingResult | undefined {
  switch (result.outcome) {
    case "committed": {
      const { outcome, version, numbers = [], reads } = result;
      return { outcome, version, sums: numbers.map(Number), reads: reads.map(cellOf) };
    }
    case "check_failed":
      return { outcome: result.outcome, failedChecks: result.failedChecks };
    case "invalid":
      return { outcome: result.outcome, key: result.key };
    case "patch_failed":
      return { outcome: result.outcome, key: result.key, reason: result.reason };
    case "condition_failed":
      return { outcome: result.outcome, current: result.current ?? null };
    default:
      return undefined;
  }
}

function valueOf(value: number | string): NewValue {
  return typeof value === "string"
    ? text(value)
    : { ...text(String(value)), contentType: "application/json" };
}

function cellOf(found: Pick<StoredValue, "bytes" | "contentType" | "version"> | undefined): Cell {
  if (found === undefined) return absent;
  const content = decoder.decode(found.bytes);
  const isText = found.contentType === "text/plain";
  return { value: isText ? content : Number(content), version: found.version };
}
