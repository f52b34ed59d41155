/**
 * Clients of a simulated cluster whose transactions depend on range checks and on conditions.
 *
 * - Each lists its room and books a seat, while a rival books, puts or deletes one. `shards/range_history.ts` finds
 *   phantoms and write skew among them.
 * - A range that nobody writes lies between the rooms. Its checks must hold.
 * - A guard goes off duty on the condition that another is on duty. Write skew would leave none. It
 *   patches its document, and counts its turns in a field.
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
} from "../../../server/node/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { type CheckedCommit, rangeAnomalies, type RangeHistory } from "../shards/range_history.ts";
import {
  ask,
  type ClusterStage,
  drawFreshness,
  identityOf,
  memberOf,
  sleep,
  sleepToBeat,
  text,
  think,
  versionsAheadMsMax,
  write,
} from "./cluster_clients.ts";

type Guard = { readonly turns: number; readonly isOn: boolean };
type Listing = Omit<CheckedCommit, "version">;

const firstClientId = 7_000;
/** One for each client. The last is in one shard. */
const rooms = ["room/a/", "room/c/", "room/d/", "room/{e}/"];
const emptyRoom = "room/b/";
const seatCount = 4;
const guards = ["guard/1", "guard/2"];
const requestMs = 3_000;
const attemptCountMax = 3;

/** The clients of one run. */
export class CheckingClients {
  readonly #stage: ClusterStage;
  readonly #history: RangeHistory = { writes: [], commits: [] };
  /** The version at which each guard had each turn. */
  readonly #turns = new Map<string, number>();
  #requestCount = 0;
  /** The usual duration of a booking. */
  #commitMs = 20;

  constructor(stage: ClusterStage) {
    this.#stage = stage;
  }

  /** Transactions that have committed with a range check. */
  get checkedCount(): number {
    return this.#history.commits.length;
  }

  /** Runs until the stage is over, and notes what is wrong. */
  async run(): Promise<void> {
    await Promise.all(rooms.map((room) => this.#runClient(room)));
    this.#stage.notes.wrongs.push(...rangeAnomalies(this.#history));
  }

  async #runClient(room: string): Promise<void> {
    const stage = this.#stage;
    while (!stage.isOver) {
      // Runs with faults are long enough at a lower rate.
      if (stage.kind.quietMsMax < Infinity) {
        await think(stage, stage.random.below(3 * stage.kind.thinkMsMax));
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
      await sleep(stage, random.below(1 + Math.ceil(this.#commitMs)));
      await (random.below(4) === 0 ? this.#book(listing) : this.#disturb(room));
    };
    await Promise.all([this.#book(listing), rival()]);
  }

  async #checkEmptyRoom(): Promise<void> {
    const { scheduler, notes, kind, retentionMs } = this.#stage;
    const startMs = scheduler.nowMs;
    const listing = await this.#list(emptyRoom);
    const result = listing && await this.#book(listing);
    const aheadMs = kind.quietMsMax === Infinity ? 0 : 3 * versionsAheadMsMax;
    // A check may fail once its version leaves retention, or long after its deadline.
    const tookMs = scheduler.nowMs - startMs;
    const isTimely = tookMs < requestMs && tookMs + aheadMs < retentionMs / 2;
    if (result?.outcome === "check_failed" && isTimely && notes.isTimeKept) {
      notes.wrongs.push(`A check at ${listing?.listedAt} fails, though nobody writes ${emptyRoom}`);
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
    const { entries, version: listedAt } = list;
    this.#history.writes.push(...entries.map(({ key, version }) => ({ key, version })));
    return { prefix, listedAt, expiries: entries.flatMap(({ expiresAt }) => expiresAt ?? []) };
  }

  /** Writes inside or outside a room, or nothing, if the room is unchanged. */
  async #book(listing: Listing): Promise<CommandResult | undefined> {
    const { random, scheduler } = this.#stage;
    const { prefix, listedAt: since } = listing;
    const place = random.below(8);
    const key = drawSeat(random, prefix === emptyRoom || place < 4 ? `out/${prefix}` : prefix);
    const mutations: Mutation[] = place === 0 ? [] : [{ op: "set", key, value: text("booked") }];
    const startMs = scheduler.nowMs;
    const result = await this.#transact([{ range: prefixRange(prefix), since }], mutations);
    if (result?.outcome !== "committed") return result;
    this.#commitMs += (Math.min(scheduler.nowMs - startMs, 4 * this.#commitMs) - this.#commitMs) /
      4;
    // A read may have the version of a write, which it must then have seen.
    this.#history.commits.push({ ...listing, version: result.version + (place === 0 ? 0.5 : 0) });
    return result;
  }

  /** Changes a room without any check. */
  async #disturb(prefix: string): Promise<void> {
    const { random, kind } = this.#stage;
    const key = drawSeat(random, prefix);
    const choice = random.below(6);
    if (choice < 2) {
      const value = text("moved");
      const keys = [drawSeat(random, `far/${prefix}`), key];
      await this.#transact([], keys.map((key) => ({ op: "set", key, value })));
      return;
    }
    const ttlMicros = choice === 2 ? undefined : 1_000 * (1 + random.below(2 * kind.thinkMsMax));
    const command: Command = choice === 5
      ? { kind: "delete", key }
      : { kind: "put", key, value: { ...text("taken"), ttlMicros } };
    const result = await this.#send(command);
    if (result?.outcome === "committed" && (choice < 5 || result.deletedCount > 0)) {
      this.#history.writes.push({ key, version: result.version });
    }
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
    const result = await this.#send({ kind: "transaction", checks, mutations, reads: guards });
    if (result?.outcome !== "committed") return;
    const [after, ...before] = result.reads.map((read): Guard | undefined =>
      read && JSON.parse(new TextDecoder().decode(read.bytes))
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
    const result = await this.#send({ kind: "transaction", checks, mutations, reads: [] });
    if (result?.outcome === "committed") {
      this.#history.writes.push(...mutations.map(({ key }) => ({ key, version: result.version })));
    }
    return result;
  }

  /** Sends a command. One with an identity is sent again, also after a success, which must then repeat. */
  async #send(command: Command): Promise<CommandResult | undefined> {
    const stage = this.#stage;
    const request = stage.random.below(3) === 0
      ? identityOf({ id: firstClientId, count: ++this.#requestCount })
      : undefined;
    const results: CommandResult[] = [];
    for (let count = request ? attemptCountMax : 1; count > 0 && results.length < 2; count--) {
      const member = memberOf(stage);
      if (member === undefined || stage.isOver) break;
      await write(stage, member, async (node) => {
        const result = await node.database.run(command, { ...member.deadline(requestMs), request });
        results.push(result);
        return result;
      });
    }
    const [first, second = first] = results;
    if (first?.outcome !== second?.outcome) {
      stage.notes.wrongs.push(`A request ends as ${first.outcome}, its retry as ${second.outcome}`);
    }
    return first;
  }
}

function drawSeat(random: Random, prefix: string): string {
  return `${prefix}${random.below(seatCount)}`;
}
