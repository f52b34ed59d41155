/**
 * Clients of a simulated cluster whose transactions depend on range checks and on conditions.
 *
 * - Each lists its room and books or frees a seat, while a rival books, puts or deletes one, often in a transaction
 *   across shards. `shards/range_history.ts` finds phantoms and write skew among them.
 * - Some bookings also check that their seat is absent, which must agree with the list.
 * - Some transactions have an edit that always fails. None of their writes may ever be visible.
 * - A range in which no write commits lies between the rooms. Its checks must hold.
 * - A guard goes off duty on the condition that another is on duty. Write skew would leave none. It
 *   patches its document, and counts its turns in a field.
 * - One more client sends upserts and conditions on a counter (`upserting_client.ts`).
 *
 * @module
 */
import {
  type Check,
  type Command,
  type CommandResult,
  type Freshness,
  type Mutation,
  prefixRange,
  type StoredEntry,
} from "../../../server/node/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { type CheckedCommit, rangeAnomalies, type RangeHistory } from "../shards/range_history.ts";
import {
  ask,
  type ClusterStage,
  drawFreshness,
  memberOf,
  sleep,
  sleepToBeat,
  text,
  think,
  versionsAheadMsMax,
} from "./cluster_clients.ts";
import { RepeatingSender } from "./repeating_sender.ts";
import { UpsertingClient } from "./upserting_client.ts";
import { forkStage, keyApart, readPrefix } from "./workload_stage.ts";

type Guard = { readonly turns: number; readonly isOn: boolean };
type Listing = Omit<CheckedCommit, "version"> & { readonly seats: readonly string[] };

const firstClientId = 7_000;
/** One for each client. The last is in one shard. */
const rooms = ["room/a/", "room/c/", "room/d/", "room/{e}/"];
const emptyRoom = "room/b/";
/** Only transactions that fail write here. */
const voidPrefix = "room/void/";
const abortedText = "aborted";
const seatCount = 4;
const guards = ["guard/1", "guard/2"];
const requestMs = 3_000;
const decoder = new TextDecoder();

/** The clients of one run. */
export class CheckingClients {
  readonly #stage: ClusterStage;
  readonly #sender: RepeatingSender;
  readonly #upserts: UpsertingClient;
  readonly #history: RangeHistory = { writes: [], commits: [] };
  /** The version at which each guard had each turn. */
  readonly #turns = new Map<string, number>();
  /** The usual duration of a booking. */
  #commitMs = 20;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "checking");
    this.#sender = new RepeatingSender(this.#stage, firstClientId);
    this.#upserts = new UpsertingClient(stage, firstClientId + 1);
  }

  /** Transactions that have committed with a range check. */
  get checkedCount(): number {
    return this.#history.commits.length;
  }

  /** Results of upserts and strict checks that were verified. */
  get upsertCount(): number {
    return this.#upserts.checkedCount;
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    await Promise.all([
      ...rooms.map((room) => this.#runClient(room)),
      this.#upserts.run(),
    ]);
  }

  /** Notes the anomalies of the history and of the final state. */
  async judge(): Promise<void> {
    this.#observe(await readPrefix(this.#stage, "room/"));
    this.#stage.notes.wrongs.push(...rangeAnomalies(this.#history));
  }

  async #runClient(room: string): Promise<void> {
    const stage = this.#stage;
    while (!stage.isOver) {
      // Runs with faults are long enough at a lower rate.
      if (stage.kind.quietMsMax < Infinity) {
        await think(stage, stage.random.below(8 * stage.kind.thinkMsMax));
      }
      await sleepToBeat(stage);
      const choice = stage.random.below(10);
      if (choice < 7) await this.#race(room);
      else if (choice < 8) await this.#checkEmptyRoom();
      else await this.#changeDuty();
    }
  }

  /** Lists a room and books, while one rival arrives at some stage of that commit. */
  async #race(room: string): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    const listing = await this.#list(room, drawFreshness(stage, { session: 0 }));
    if (listing === undefined) return;
    const rival = async () => {
      // Early rivals are the likeliest to prepare between the validation of the check and its lock.
      await sleep(stage, random.fraction() ** 2 * this.#commitMs);
      await (random.below(5) === 0 ? this.#book(listing) : this.#disturb(listing));
    };
    await Promise.all([this.#book(listing), rival()]);
  }

  async #checkEmptyRoom(): Promise<void> {
    const { scheduler, random, notes, kind, retentionMs } = this.#stage;
    const startMs = scheduler.nowMs;
    const listing = await this.#list(emptyRoom);
    if (listing === undefined) return;
    const [result] = await Promise.all([
      this.#book(listing),
      random.below(2) === 0 && this.#abort([], drawSeat(random, emptyRoom)),
    ]);
    const aheadMs = kind.quietMsMax === Infinity ? 0 : 3 * versionsAheadMsMax;
    // A check may fail once its version leaves retention, or long after its deadline.
    const tookMs = scheduler.nowMs - startMs;
    const isTimely = tookMs < requestMs && tookMs + aheadMs < retentionMs / 2;
    if (result?.outcome === "check_failed" && isTimely && notes.isTimeKept) {
      notes.wrongs.push(`A check at ${listing.listedAt} fails, though nobody writes ${emptyRoom}`);
    }
  }

  async #list(prefix: string, freshness?: Freshness): Promise<Listing | undefined> {
    const member = memberOf(this.#stage);
    if (member === undefined) return undefined;
    const options = { ...member.deadline(requestMs), freshness, limit: seatCount };
    const list = await ask(
      this.#stage,
      member,
      (node) => node.database.scan(prefixRange(prefix), options),
    );
    if (list === undefined) return undefined;
    const { entries, hasMore, version: listedAt } = list;
    this.#observe(entries);
    if (hasMore && entries.length < seatCount) return undefined;
    const expiries = entries.flatMap(({ expiresAt }) => expiresAt ?? []);
    return { prefix, listedAt, expiries, seats: entries.map(({ key }) => key) };
  }

  #observe(entries: readonly StoredEntry[]): void {
    for (const { key, version, bytes } of entries) {
      this.#history.writes.push({ key, version });
      if (key.startsWith(voidPrefix) || decoder.decode(bytes) === abortedText) {
        this.#stage.notes.wrongs.push(`A failed transaction has written ${key} at ${version}`);
      }
    }
  }

  /** Writes inside or outside a room, or nothing, if the room is unchanged. */
  async #book(listing: Listing): Promise<CommandResult | undefined> {
    const { random, scheduler, notes } = this.#stage;
    const { prefix, listedAt: since, seats } = listing;
    const checks: Check[] = [{ range: prefixRange(prefix), since }];
    const place = random.below(10);
    const seat = drawSeat(random, prefix);
    if (place === 9) return await this.#abort(checks, seat);
    const isListed = seats.includes(seat);
    const key = prefix === emptyRoom || place < 4 ? drawSeat(random, `out/${prefix}`) : seat;
    const mutations: Mutation[] = place === 0
      ? []
      : place === 8 && isListed
      ? [{ op: "delete", key }]
      : [{ op: "set", key, value: text("booked") }];
    if (random.below(5) === 0) checks.push({ key: seat, version: null });
    const startMs = scheduler.nowMs;
    const result = await this.#transact(checks, mutations);
    // If the range is unchanged, the list determines the result of the absence check.
    const isUnchanged = result?.outcome === "committed" ||
      (result?.outcome === "check_failed" && !result.failedChecks.includes(0));
    if (checks.length > 1 && isUnchanged && isListed === (result.outcome === "committed")) {
      notes.wrongs.push(
        `An absence check of ${seat} is ${result.outcome} after listing [${seats}]`,
      );
    }
    if (result?.outcome !== "committed") return result;
    this.#commitMs += (Math.min(scheduler.nowMs - startMs, 4 * this.#commitMs) - this.#commitMs) /
      4;
    // A read may have the version of a write, which it must then have seen.
    this.#history.commits.push({ ...listing, version: result.version + (place === 0 ? 0.5 : 0) });
    return result;
  }

  /** Changes a room without a range check. */
  async #disturb({ prefix, seats }: Listing): Promise<void> {
    const { random, kind } = this.#stage;
    const key = drawSeat(random, prefix);
    const choice = random.below(14);
    if (choice === 13) return void await this.#abort([], key);
    if (choice > 5 && seats.length > 0) {
      return await this.#move({ op: "delete", key: seats[random.below(seats.length)] });
    }
    if (choice < 2 || choice > 5) return await this.#move({ op: "set", key, value: text("moved") });
    const ttlMicros = choice === 2 ? undefined : 1_000 * (1 + random.below(2 * kind.thinkMsMax));
    const command: Command = choice === 5
      ? { kind: "delete", key }
      : { kind: "put", key, value: { ...text("taken"), ttlMicros } };
    const result = await this.#sender.send(command);
    if (result?.outcome === "committed" && (choice < 5 || result.deletedCount > 0)) {
      this.#history.writes.push({ key, version: result.version });
    }
  }

  /** Sets or deletes a seat in a transaction that another key's shard decides, so that the write is prepared first. */
  async #move(mutation: Mutation): Promise<void> {
    const { random, notes } = this.#stage;
    const { op, key } = mutation;
    const far = keyApart(this.#stage, `far/${key.replaceAll(/[{}]/g, "")}/`, key);
    const checks = op === "set" && random.below(3) === 0 ? [{ key, version: null }] : [];
    const mutations: Mutation[] = [{ op: "set", key: far, value: text("moved") }, mutation];
    const result = await this.#sender.send({
      kind: "transaction",
      checks,
      mutations,
      reads: [key],
    });
    if (result?.outcome !== "committed") return;
    const { version, reads: [before] } = result;
    // Deleting an absent key changes nothing.
    if (op === "set" || before !== undefined) this.#history.writes.push({ key, version });
    if (checks.length > 0 && before !== undefined) {
      notes.wrongs.push(`An absence check of ${key} holds at ${version}, although it has a value`);
    }
  }

  /** Writes a seat in a transaction with an edit that always fails. */
  async #abort(checks: Check[], seat: string): Promise<CommandResult | undefined> {
    const { random, notes } = this.#stage;
    const [key, witness] = [0, 1].map((at) => drawSeat(random, `${voidPrefix}${at}/`));
    const value = text(abortedText);
    const isPatch = random.below(2) === 0;
    const failing: Mutation[] = isPatch
      ? [{ op: "merge", key, patch: text("{}").bytes }]
      : [{ op: "set", key, value }, { op: "add", key, operand: 1 }];
    const mutations: Mutation[] = [
      { op: "set", key: witness, value },
      random.below(3) === 0 ? { op: "delete", key: seat } : { op: "set", key: seat, value },
      ...failing,
    ];
    const result = await this.#sender.send({ kind: "transaction", checks, mutations, reads: [] });
    if (result === undefined) return undefined;
    const isExpected = result.outcome === "check_failed"
      ? checks.length > 0
      : result.outcome === (isPatch ? "patch_failed" : "invalid") && result.key === key;
    if (!isExpected) notes.wrongs.push(`A failing edit of ${key} is ${JSON.stringify(result)}`);
    return result;
  }

  async #changeDuty(): Promise<void> {
    const { random, notes } = this.#stage;
    const [own, other] = random.below(2) === 0 ? guards : guards.toReversed();
    const isOn = random.below(3) === 0;
    const checks = isOn ? [] : [{ key: other, where: ["isOn=true"] }];
    const mutations: Mutation[] = [
      { op: "field_add", key: own, field: ["turns"], digits: "1" },
      { op: "merge", key: own, patch: text(`{"isOn":${isOn}}`).bytes, isReturned: true },
    ];
    const result = await this.#sender.send({
      kind: "transaction",
      checks,
      mutations,
      reads: guards,
    });
    if (result?.outcome !== "committed") return;
    const [after, ...before] = result.reads.map((read): Guard | undefined =>
      read && JSON.parse(decoder.decode(read.bytes))
    );
    const turns = (before[guards.indexOf(own)]?.turns ?? 0) + 1;
    const isRepeated = (this.#turns.get(`${own} ${turns}`) ?? result.version) !== result.version;
    this.#turns.set(`${own} ${turns}`, result.version);
    if (isRepeated || after?.turns !== turns || after.isOn !== isOn) {
      notes.wrongs.push(`Lost update: turn ${turns} of ${own} leaves ${JSON.stringify(after)}`);
    }
    const onDuty = guards.filter((_, at) => before[at]?.isOn);
    const isNoneOn = onDuty.length === 0 && before.some((read) => read !== undefined);
    if (isNoneOn || (!isOn && !onDuty.includes(other))) {
      notes.wrongs.push(`Write skew: on duty at ${result.version} are only [${onDuty}]`);
    }
  }

  async #transact(checks: Check[], mutations: Mutation[]): Promise<CommandResult | undefined> {
    const result = await this.#sender.send({ kind: "transaction", checks, mutations, reads: [] });
    if (result?.outcome === "committed") {
      this.#history.writes.push(...mutations.map(({ key }) => ({ key, version: result.version })));
    }
    return result;
  }
}

function drawSeat(random: Random, prefix: string): string {
  return `${prefix}${random.below(seatCount)}`;
}
