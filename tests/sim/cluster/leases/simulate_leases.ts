/**
 * Runs holders of leases against random pauses, partitions, crashes, clock jumps, splits and merges.
 *
 * The checks use the scheduler's time, which no node knows:
 *
 *  1. Nobody sees a lease ended within its TTL of the time at which an acknowledged renewal was sent.
 *  2. A read sees all the attached keys of a lease, or none. Their histories end at one version.
 *  3. After the faults and the last renewal, every lease ends with its keys. Detached keys stay.
 *
 * @module
 */
import type { Database, Mutation } from "../../../../server/node/mod.ts";
import { hasCode } from "../../../../sharding/shard/model/failures.ts";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { text } from "../cluster_clients.ts";
import { PlainCluster } from "../plain_cluster.ts";
import { drawJob } from "../resharding_operator.ts";
import { isolate } from "./lease_cluster.ts";

/** The result of a run. */
export interface LeaseReport {
  readonly violations: readonly string[];
  readonly leaseCount: number;
  readonly renewalCount: number;
}

/** A lease, as its holder and the readers know it. */
interface Held {
  readonly id: string;
  readonly ttlMs: number;
  /** Keys whose attachment was acknowledged, and that nobody detaches. */
  readonly keys: string[];
  safeUntilMs: number;
  revokedAtMs: number;
  seenEndedAtMs: number;
}

const holderCount = 4;
const requestMs = 1_000;

/** Runs one seed. */
export async function simulateLeases(seed: number, faultCount: number): Promise<LeaseReport> {
  const roles = ["data", "data", "data"] as const;
  using cluster = new PlainCluster(seed, { roles, shardCount: 1 + seed % 3, isHeadless: true });
  await cluster.settle();
  return await new LeaseRun(cluster, new SeededRandom(seed).fork("leases")).run(faultCount);
}

class LeaseRun {
  readonly #cluster: PlainCluster;
  readonly #random: Random;
  readonly #held: Held[] = [];
  readonly #detached: string[] = [];
  readonly #violations: string[] = [];
  #renewalCount = 0;
  #isOver = false;

  constructor(cluster: PlainCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  async run(faultCount: number): Promise<LeaseReport> {
    const { scheduler, members } = this.#cluster;
    const repeat = async (step: () => Promise<void>) => {
      while (!this.#isOver) await Promise.all([step(), this.#sleep(60)]);
    };
    const clients = Promise.all([
      ...Array.from({ length: holderCount }, () => repeat(() => this.#hold())),
      ...members.map(() => repeat(() => this.#read())),
    ]);
    for (let count = 0; count < faultCount; count++) await this.#fault();
    this.#isOver = true;
    await scheduler.until(clients, 60_000);
    await this.#cluster.write(members[0], 60_000);
    await scheduler.until(this.#checkEnd(), 120_000);
    for (const { id, safeUntilMs, revokedAtMs, seenEndedAtMs } of this.#held) {
      if (seenEndedAtMs >= Math.min(safeUntilMs, revokedAtMs)) continue;
      this.#violations.push(`${id} was seen ended ${safeUntilMs - seenEndedAtMs} ms early`);
    }
    const violations = this.#violations;
    return { violations, leaseCount: this.#held.length, renewalCount: this.#renewalCount };
  }

  async #fault(): Promise<void> {
    const { scheduler, members, network } = this.#cluster;
    const random = this.#random;
    const member = this.#draw(members);
    const reshard = () => {
      const cluster = member.node?.cluster;
      cluster?.run(drawJob(cluster.shardMap, random), member.deadline(500)).catch(() => {});
    };
    this.#draw([
      () => member.pause(),
      () => members.forEach((one) => one.pause()),
      () => isolate(this.#cluster, member),
      () => network.cuts.add(`${member.address}>${this.#draw(members).address}`),
      () => member.kill(),
      () => members.forEach((one) => one === member || one.kill()),
      () => member.jump(random.below(120_000) - 60_000),
      () => members.forEach((one) => one.jump(30_000)),
      reshard,
      () =>
        void member.node?.cluster.run({ kind: "transfer", to: member.name }, member.deadline(500))
          .catch(() => {}),
    ])();
    await scheduler.run(random.below(4_000));
    network.cuts.clear();
    for (const one of members) {
      one.resume();
      one.start();
    }
    await scheduler.run(500 + random.below(2_500));
  }

  /** Takes a lease, uses it for a while, and revokes or abandons it. */
  async #hold(): Promise<void> {
    const { scheduler } = this.#cluster;
    const random = this.#random;
    const ttlMs = 1_000 + random.below(2_000);
    const id = random.bytes(16).toHex();
    const request = { id, fingerprint: id };
    const safeUntilMs = scheduler.nowMs + ttlMs;
    const granted = await this.#ask((database, options) =>
      database.lease({ op: "grant", lease: id.slice(0, 8), token: "", ttlMs, request }, options)
    );
    if (granted?.outcome !== "done") return;
    const never = { revokedAtMs: Infinity, seenEndedAtMs: Infinity };
    const held: Held = { id: granted.id, ttlMs, keys: [], safeUntilMs, ...never };
    this.#held.push(held);
    const work: Promise<void>[] = [];
    for (let step = random.below(10); step >= 0 && !this.#isOver; step--) {
      work.push(this.#attach(held, `${held.id}/${step}`), this.#renew(held));
      // Some renewals race with the expiry.
      await this.#sleep(random.below(6) === 0 ? ttlMs + random.below(200) : ttlMs / 3);
    }
    if (random.below(3) === 0) work.push(this.#attach(held, `${held.id}/last`), this.#revoke(held));
    await Promise.all(work);
  }

  async #renew(held: Held): Promise<void> {
    const { scheduler } = this.#cluster;
    const safeUntilMs = scheduler.nowMs + held.ttlMs;
    const result = await this.#ask((database, options) =>
      database.lease({ op: "renew", lease: held.id, token: "" }, options)
    );
    if (result?.outcome === "lease_not_found") this.#sawEnded(held);
    if (result?.outcome !== "done") return;
    this.#renewalCount++;
    held.safeUntilMs = Math.max(held.safeUntilMs, safeUntilMs);
  }

  async #revoke(held: Held): Promise<void> {
    held.revokedAtMs = this.#cluster.scheduler.nowMs;
    const result = await this.#ask((database, options) =>
      database.lease({ op: "revoke", lease: held.id, token: "" }, options)
    );
    if (result === undefined || held.keys.length === 0) return;
    const keys = [...held.keys];
    const found = await this.#ask((database, options) => database.getMany(keys, options));
    if (found?.values.some(Boolean)) {
      this.#violations.push(`${held.id} has keys after its revocation`);
    }
  }

  /** Attaches keys, at times beside a contended key or one of another lease. Then it may detach one. */
  async #attach(held: Held, prefix: string): Promise<void> {
    const set = (key: string, lease?: string): Mutation => ({
      op: "set",
      key,
      value: { ...text(""), lease },
    });
    const [kept, loose] = [`${prefix}/kept`, `${prefix}/loose`];
    const mutations = [set(kept, held.id), set(loose, held.id)];
    const other = this.#draw(this.#held.slice(-holderCount));
    const hasOther = this.#random.below(3) === 0;
    if (hasOther) mutations.push(set(`${prefix}/other`, other.id));
    if (this.#random.below(2) === 0) mutations.push({ op: "add", key: "hot", operand: 1 });
    const commit = (mutations: Mutation[]) =>
      this.#ask((database, options) =>
        database.run({ kind: "transaction", checks: [], mutations, reads: [] }, options)
      );
    const result = await commit(mutations);
    if (result?.outcome === "refused") this.#sawEnded(result.lease === held.id ? held : other);
    if (result?.outcome !== "committed") return;
    held.keys.push(kept);
    if (hasOther) other.keys.push(`${prefix}/other`);
    if (this.#random.below(3) > 0) return;
    if ((await commit([set(loose)]))?.outcome === "committed") this.#detached.push(loose);
  }

  async #read(): Promise<void> {
    const held = this.#draw(this.#held.filter((one) => one.seenEndedAtMs === Infinity));
    const keys = [...held?.keys ?? []];
    if (keys.length === 0) return;
    const found = await this.#ask((database, options) => database.getMany(keys, options));
    const missingCount = found?.values.filter((value) => value === undefined).length ?? 0;
    if (missingCount === 0) return;
    this.#sawEnded(held);
    if (missingCount < keys.length) this.#violations.push(`${held.id} has lost only some keys`);
  }

  async #checkEnd(): Promise<void> {
    let left = ["no read has succeeded"];
    for (let count = 0; count < 60 && left.length > 0; count++) {
      await this.#sleep(500);
      left = await this.#ask(async (database, options) => {
        const { leases } = await database.read("leases", { range: {}, limit: 10 }, options);
        const { entries } = await database.scan({}, { ...options, limit: 10_000 });
        const keys = new Set(entries.map(({ key }) => key));
        return [
          ...leases.map(({ id }) => `${id} never ends`),
          ...entries.filter(({ lease }) => lease).map(({ key }) => `${key} outlives its lease`),
          ...this.#detached.filter((key) => !keys.has(key)).map((key) => `${key} is lost`),
        ];
      }) ?? left;
    }
    this.#violations.push(...left);
    await Promise.all(this.#held.map(async ({ id, keys }) => {
      const histories = await Promise.all(
        keys.map((key) =>
          this.#ask((database, options) => database.history(key, { ...options, limit: 1 }))
        ),
      );
      const ends = histories.flatMap((one) => one?.versions ?? []).map(({ version }) => version);
      if (new Set(ends).size > 1) {
        this.#violations.push(`the keys of ${id} went in several commits`);
      }
    }));
  }

  #sawEnded(held: Held): void {
    held.seenEndedAtMs = Math.min(held.seenEndedAtMs, this.#cluster.scheduler.nowMs);
  }

  /** Sends a request to some member. Returns undefined if it fails, or the member dies. */
  #ask<Result>(
    send: (database: Database, options: { deadlineMs: number }) => Promise<Result>,
  ): Promise<Result | undefined> {
    const member = this.#draw(this.#cluster.members);
    const database = member.node?.database;
    if (database === undefined) return Promise.resolve(undefined);
    const result = send(database, member.deadline(requestMs)).catch((error) => {
      if (!hasCode(error)) this.#violations.push(String(error?.stack ?? error));
      return undefined;
    });
    return Promise.race([result, this.#sleep(3 * requestMs)]);
  }

  #draw<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(Math.max(1, items.length))];
  }

  #sleep(delayMs: number): Promise<undefined> {
    return new Promise((resolve) =>
      this.#cluster.scheduler.after(delayMs, () => resolve(undefined))
    );
  }
}
