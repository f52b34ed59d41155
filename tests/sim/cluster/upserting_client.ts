/**
 * A client of a simulated cluster that sends upserts, conditions on a plain counter, and guards on text.
 *
 * Each result is verified on its own, so no fault can make the expectation uncertain. A commit also reads the previous
 * value of its key. A failed check reads nothing, so some checks are paired with their complement: exactly one of
 * the two must fail.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import type { Check, CommandResult, Mutation, NewValue } from "../../../server/node/mod.ts";
import { type ClusterStage, sleepToBeat, text, think } from "./cluster_clients.ts";
import { RepeatingSender } from "./repeating_sender.ts";
import { forkStage, keyApart } from "./workload_stage.ts";

const sensorKey = "upsert/sensor";
const counterKey = "upsert/counter";
const pageKey = "upsert/page";
const decoder = new TextDecoder();

/** The client of one run. */
export class UpsertingClient {
  readonly #stage: ClusterStage;
  readonly #sender: RepeatingSender;
  #checkedCount = 0;

  constructor(stage: ClusterStage, clientId: number) {
    this.#stage = forkStage(stage, "upserts");
    this.#sender = new RepeatingSender(this.#stage, clientId);
  }

  /** Results that were verified. */
  get checkedCount(): number {
    return this.#checkedCount;
  }

  /** Runs until the stage is over. Two requests race for one key at a time. */
  async run(): Promise<void> {
    const stage = this.#stage;
    const steps = [() => this.#report(), () => this.#count(), () => this.#visit()];
    while (!stage.isOver) {
      await think(stage, stage.random.below(10 * stage.kind.thinkMsMax));
      await sleepToBeat(stage);
      const step = steps[stage.random.below(steps.length)];
      await Promise.all([step(), step()]);
    }
  }

  /** Writes a reading if the key is absent or has an older one. Sometimes the key holds text, which no guard passes. */
  async #report(): Promise<void> {
    const { random } = this.#stage;
    const key = sensorKey;
    const choice = random.below(8);
    if (choice === 0) return await this.#remove(key);
    if (choice === 1) {
      const value = { ...text('{"at":0}'), contentType: "text/plain", ttlMicros: this.#drawTtl() };
      return void await this.#transact(key, [], [{ op: "set", key, value }]);
    }
    const at = random.below(10);
    const isNegated = choice < 4;
    const where = [isNegated ? `at!=${at}` : `at<${at}`];
    const result = await this.#transact(
      key,
      [{ key, where, orAbsent: true }],
      [{ op: "set", key, value: { ...json({ at }), ttlMicros: this.#drawTtl() } }],
    );
    if (result?.outcome !== "committed") {
      return this.#expect(result, result?.outcome === "check_failed", `${where} or absent`);
    }
    const [before] = result.reads;
    const old = parsed<{ at: number }>(before)?.at ?? NaN;
    const isMet = before === undefined ||
      (before.contentType !== "text/plain" && (isNegated ? old !== at : old < at));
    this.#expect(result, isMet, `${where} or absent, after ${old}`);
  }

  /** Decrements the counter if it is positive, or refills it if it is zero or absent. */
  async #count(): Promise<void> {
    const key = counterKey;
    const positive: Check = { key, where: ["value>=1"] };
    const empty: Check = { key, where: ["value=0"], orAbsent: true };
    const choice = this.#stage.random.below(8);
    if (choice === 0) return await this.#remove(key);
    const operand = choice < 4 ? 2 : -1;
    const checks = choice === 1 ? [positive, empty] : [operand < 0 ? positive : empty];
    const result = await this.#transact(key, checks, [{ op: "add", key, operand }]);
    if (result?.outcome !== "committed") {
      const hasOneFailed = result?.outcome === "check_failed" && result.failedChecks.length === 1;
      return this.#expect(result, hasOneFailed, `${checks.length} checks of the counter`);
    }
    const before = parsed<number>(result.reads[0]) ?? 0;
    const isMet = checks.length === 1 && (operand < 0 ? before >= 1 : before === 0);
    const isAdded = Number(result.numbers?.[0]) === before + operand;
    this.#expect(result, isMet && isAdded, `adding ${operand} to ${before}`);
  }

  /** Merges into a page, which must succeed whether or not it exists, and counts the visit. */
  async #visit(): Promise<void> {
    const { random } = this.#stage;
    const key = pageKey;
    if (random.below(4) === 0) return await this.#remove(key);
    const title = random.below(100);
    const ttlMicros = title % 4 === 0 ? 3_600_000_000 : undefined;
    const patch = json({ title, draft: null }).bytes;
    const checks = random.below(2) === 0 ? [] : [{ key, where: ["views>=1"], orAbsent: true }];
    const result = await this.#transact(key, checks, [
      { op: "merge_upsert", key, patch, ttlMicros, isReturned: true },
      { op: "field_add", key, field: ["views"], digits: "1" },
    ]);
    if (result?.outcome !== "committed") return this.#expect(result, false, "a merge upsert");
    const [merged, before] = result.reads.map(parsed<{ views: number }>);
    const [expiry = 0, earlierExpiry = 0] = result.reads.map((value) => value?.expiresAt);
    const isRight = isDeepStrictEqual(merged, { ...before, title }) &&
      (ttlMicros === undefined ? expiry === earlierExpiry : expiry > 0) &&
      Number(result.numbers?.[0]) === (before?.views ?? 0) + 1;
    this.#expect(result, isRight, `merging ${JSON.stringify(before)} to ${JSON.stringify(merged)}`);
  }

  async #remove(key: string): Promise<void> {
    await this.#sender.send({ kind: "delete", key });
  }

  /** Runs a transaction that reads a key, and often writes another shard too. */
  #transact(key: string, checks: Check[], own: Mutation[]): Promise<CommandResult | undefined> {
    const stage = this.#stage;
    const far: Mutation[] = stage.random.below(2) === 0
      ? []
      : [{ op: "set", key: keyApart(stage, "upsert/far/", key), value: text("far") }];
    const mutations = stage.random.below(2) === 0 ? [...own, ...far] : [...far, ...own];
    return this.#sender.send({ kind: "transaction", checks, mutations, reads: [key] });
  }

  #drawTtl(): number | undefined {
    const { random, kind } = this.#stage;
    return random.below(2) === 0 ? undefined : 1_000 * (1 + random.below(4 * kind.thinkMsMax));
  }

  #expect(result: CommandResult | undefined, isRight: boolean, what: string): void {
    if (result === undefined) return;
    this.#checkedCount++;
    if (!isRight) this.#stage.notes.wrongs.push(`Upserts: ${what} is ${JSON.stringify(result)}`);
  }
}

function json(value: unknown): NewValue {
  return { ...text(JSON.stringify(value)), contentType: "application/json" };
}

function parsed<Value>(read: { readonly bytes: Uint8Array } | undefined): Value | undefined {
  return read && JSON.parse(decoder.decode(read.bytes));
}
