/**
 * Clients of a simulated cluster that hold leases, attach keys in several shards, and revoke or abandon them.
 *
 * The checks use the scheduler's time, which no node knows. They apply whatever the wall clocks show:
 *
 *  1. Nobody sees a lease ended within its TTL of the time at which an acknowledged renewal was sent.
 *  2. A read sees all the attached keys of a lease, or none. Their histories end at one version.
 *  3. Once a lease was seen ended, it accepts neither a key nor a renewal.
 *  4. After the faults and the last renewal, every lease ends with its keys. Detached keys stay.
 *
 * A request with an unknown outcome can only prolong a lease or add a key, so no check relies on it.
 *
 * @module
 */
import {
  type CommandResult,
  type Database,
  type Mutation,
  prefixRange,
} from "../../../../server/node/mod.ts";
import { hasCode } from "../../../../sharding/shard/model/failures.ts";
import { leaseKeyOf } from "../../../../storage/mod.ts";
import { type ClusterStage, memberOf, sleep, text, think } from "../cluster_clients.ts";
import type { SimMember } from "../sim_member.ts";
import { AimedTransfers, drawItem, forkStage, leadsShardOf, waitUntil } from "../workload_tools.ts";
import { scanToLimit } from "../../checkers/scan_to_limit.ts";

/** A lease, as its holder and the readers know it. */
interface HeldLease {
  readonly id: string;
  readonly ttlMs: number;
  /** Keys whose attachment was acknowledged, and that nobody detaches. */
  readonly keys: string[];
  /** When the last acknowledged grant or renewal was sent. */
  renewedAtMs: number;
  revokedAtMs: number;
  seenEndedAtMs: number;
  /** Set once a read has found none of its keys. */
  isRemoved: boolean;
}

const prefix = "leased/";
const requestMs = 1_000;
/** Time for all leases to end in a healthy cluster, in which each new leader may restart their timers. */
const endMsMax = 45_000;
/** Less than a round trip between two nodes. */
const leaderPollMs = 0.2;
const leaderPollCountMax = 1_000;

/** The lease holders and readers of one run. */
export class LeaseClients {
  /** Acknowledged renewals. */
  renewalCount = 0;
  readonly #stage: ClusterStage;
  readonly #holderCount: number;
  readonly #leases: HeldLease[] = [];
  /** The lease keys of all grants, including those with an unknown outcome. */
  readonly #requested = new Set<string>();
  readonly #detached: string[] = [];
  /** Speed of the fastest monotonic clock. A TTL passes that much sooner on its node. */
  #rateMax = 1;

  constructor(stage: ClusterStage, { holderCount = 2 }: { readonly holderCount?: number } = {}) {
    this.#stage = forkStage(stage, "leases");
    this.#holderCount = holderCount;
  }

  /** Leases that were followed from their grant to their end. */
  get checkedCount(): number {
    return this.#leases.length;
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    const stage = this.#stage;
    const repeat = async (step: () => Promise<void>) => {
      while (!stage.isOver) {
        await think(stage, 50 + stage.random.below(2 * stage.kind.thinkMsMax));
        if (!stage.isOver) await step();
      }
    };
    const transfers = new AimedTransfers(stage, drawItem(stage, [0, 1, 2]));
    const hold = () =>
      this.#hold(transfers.isAvailable && stage.random.below(2) === 0 ? transfers : undefined);
    await Promise.all([
      ...Array.from({ length: this.#holderCount }, () => repeat(hold)),
      repeat(() => this.#read(drawItem(stage, this.#leases.filter(isReadable)))),
    ]);
  }

  /** Waits for the end of all leases, and notes those that ended early. The cluster must be healthy. */
  async judge(): Promise<void> {
    // Only a leader that has had no outage hands its deadlines over, which faults make rare.
    const transfers = new AimedTransfers(this.#stage, 1);
    if (transfers.isAvailable) await this.#hold(transfers);
    if (this.#leases.length === 0) return;
    let left = ["No list of the leases has succeeded"];
    const isClean = async () => (left = await this.#leftovers() ?? left).length === 0;
    await waitUntil(this.#stage, isClean, endMsMax);
    this.#stage.notes.wrongs.push(...left);
    await Promise.all(this.#leases.filter(isReadable).map((lease) => this.#read(lease)));
    for (const lease of this.#leases) {
      const earlyMs = Math.min(this.#safeUntilMs(lease), lease.revokedAtMs) - lease.seenEndedAtMs;
      if (earlyMs > 0) this.#report(lease, `was seen ended ${Math.ceil(earlyMs)} ms early`);
    }
  }

  /** Takes a lease, uses it for a while, and revokes or abandons it. With `transfers`, its shard gets a new leader. */
  async #hold(transfers: AimedTransfers | undefined): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    const lease = await this.#grant();
    if (lease === undefined) return;
    const { id, ttlMs } = lease;
    const work: Promise<void>[] = [];
    for (let step = transfers ? 0 : random.below(5); step >= 0; step--) {
      work.push(this.#attach(lease, `${prefix}${id}/${step}`), this.#renew(lease));
      // Some renewals race with the expiry.
      await sleep(stage, random.below(8) === 0 ? ttlMs + random.below(200) : ttlMs / 3);
      if (stage.isOver) break;
    }
    if (transfers) await this.#renewDuringTransfer(lease, transfers);
    if (!transfers && random.below(2) === 0) {
      work.push(this.#attach(lease, `${prefix}${id}/last`));
      await this.#revoke(lease);
    } else await this.#abandon(lease);
    await Promise.all([...work, this.#attach(lease, `${prefix}${id}/late`)]);
    if (lease.seenEndedAtMs < Infinity) await this.#renew(lease);
  }

  async #grant(): Promise<HeldLease | undefined> {
    const { scheduler, random } = this.#stage;
    const ttlMs = 1_000 + random.below(2_000);
    const id = random.bytes(16).toHex();
    const request = { id, fingerprint: id };
    const renewedAtMs = scheduler.nowMs;
    this.#requested.add(leaseKeyOf(id));
    const granted = await this.#ask((database, options) =>
      database.lease({ op: "grant", lease: id.slice(0, 8), token: "", ttlMs, request }, options)
    );
    if (granted?.outcome !== "done") return undefined;
    const open = { revokedAtMs: Infinity, seenEndedAtMs: Infinity, isRemoved: false };
    const lease: HeldLease = { id: granted.id, ttlMs, keys: [], renewedAtMs, ...open };
    this.#leases.push(lease);
    return lease;
  }

  async #renew(lease: HeldLease, via?: SimMember): Promise<void> {
    const sentAtMs = this.#stage.scheduler.nowMs;
    const wasEnded = lease.seenEndedAtMs < Infinity;
    if (await this.#call("renew", lease, via) !== "done") return;
    if (wasEnded) this.#report(lease, "was renewed after its end");
    this.renewalCount++;
    lease.renewedAtMs = Math.max(lease.renewedAtMs, sentAtMs);
  }

  /** Renews at the old leader's last moment, or at the new one before it has the old one's deadlines. */
  async #renewDuringTransfer(lease: HeldLease, transfers: AimedTransfers): Promise<void> {
    const stage = this.#stage;
    const key = leaseKeyOf(lease.id);
    // An older deadline makes a lost renewal easier to see.
    await sleep(stage, lease.ttlMs / 4);
    const target = await transfers.drawTarget(key);
    if (target === undefined) return;
    transfers.start(target);
    if (stage.random.below(5) === 0) return await this.#renew(lease);
    for (let count = 0; count < leaderPollCountMax && !leadsShardOf(target, key); count++) {
      await sleep(stage, leaderPollMs);
    }
    await this.#renew(lease, target);
  }

  async #revoke(lease: HeldLease): Promise<void> {
    lease.revokedAtMs = this.#stage.scheduler.nowMs;
    if (await this.#call("revoke", lease) === undefined) return;
    this.#sawEnded(lease);
    const keys = [...lease.keys];
    if (keys.length === 0) return;
    const found = await this.#ask((database, options) => database.getMany(keys, options));
    if (found?.values.some(Boolean)) this.#report(lease, "has keys after its revocation");
  }

  /** Looks at a lease just before it may expire, and again at about the time of its end. */
  async #abandon(lease: HeldLease): Promise<void> {
    const stage = this.#stage;
    const { scheduler, random } = stage;
    await sleep(stage, Math.max(0, this.#safeUntilMs(lease) - scheduler.nowMs - 20));
    await this.#call("inspect", lease);
    await sleep(stage, random.below(400));
    await this.#read(lease);
  }

  /** Attaches keys, at times beside a contended key or one of another lease. Then it may detach, move or recreate one. */
  async #attach(lease: HeldLease, folder: string): Promise<void> {
    const { random } = this.#stage;
    const [kept, loose] = [`${folder}/kept`, `${folder}/loose`];
    const other = drawItem(this.#stage, this.#leases.slice(-this.#holderCount));
    const keys = new Map([[kept, lease], [loose, lease]]);
    if (random.below(3) === 0) keys.set(`${folder}/other`, other);
    if (!await this.#set(keys, { isContended: random.below(2) === 0 })) return;
    keys.delete(loose);
    for (const [key, owner] of keys) owner.keys.push(key);
    const choice = random.below(6);
    if (choice < 2 && await this.#set(new Map([[loose, undefined]]))) this.#detached.push(loose);
    if (choice === 2 && await this.#set(new Map([[loose, other]]))) other.keys.push(loose);
    if (choice === 3 || choice === 4) await this.#deleteAndAttach(loose, lease);
  }

  /** A sweep may find the key absent, and must not forget it once it is back. */
  async #deleteAndAttach(key: string, lease: HeldLease): Promise<void> {
    await this.#ask((database, options) => database.run({ kind: "delete", key }, options));
    await sleep(this.#stage, this.#stage.random.below(100));
    await this.#set(new Map([[key, lease]]));
  }

  /** Writes keys with their leases in one transaction. Returns true if it is acknowledged. */
  async #set(
    keys: ReadonlyMap<string, HeldLease | undefined>,
    { isContended = false }: { readonly isContended?: boolean } = {},
  ): Promise<boolean> {
    const leases = [...keys.values()].filter((lease) => lease !== undefined);
    const ended = leases.find(({ seenEndedAtMs }) => seenEndedAtMs < Infinity);
    const mutations = [...keys].map(([key, lease]): Mutation => (
      { op: "set", key, value: { ...text(""), lease: lease?.id } }
    ));
    if (isContended) mutations.push({ op: "add", key: `${prefix}hot`, operand: 1 });
    const result: CommandResult | undefined = await this.#ask((database, options) =>
      database.run({ kind: "transaction", checks: [], mutations, reads: [] }, options)
    );
    if (result?.outcome === "refused" && result.reason === "lease_not_found") {
      for (const lease of leases) if (lease.id === result.lease) this.#sawEnded(lease);
    }
    if (result?.outcome !== "committed") return false;
    if (ended !== undefined) this.#report(ended, "has accepted a key after its end");
    return true;
  }

  async #read(lease: HeldLease | undefined): Promise<void> {
    if (lease === undefined || !isReadable(lease)) return;
    const keys = [...lease.keys];
    const found = await this.#ask((database, options) => database.getMany(keys, options));
    const missingCount = found?.values.filter((value) => value === undefined).length ?? 0;
    if (missingCount === 0) return;
    this.#sawEnded(lease);
    lease.isRemoved = true;
    if (missingCount < keys.length) return this.#report(lease, "has lost only some keys");
    // At once, because the retention period may be short.
    const histories = await Promise.all(
      keys.map((key) =>
        this.#ask((database, options) => database.history(key, { ...options, limit: 1 }))
      ),
    );
    const ends = histories.flatMap((one) => one?.versions ?? []).map(({ version }) => version);
    if (new Set(ends).size > 1) this.#report(lease, "has lost its keys in several commits");
  }

  /** Describes what differs from the state after the end of all leases; undefined if a read fails. */
  #leftovers(): Promise<string[] | undefined> {
    return this.#ask(async (database, options) => {
      const { leases } = await database.read("leases", { range: {}, limit: 1_000 }, options);
      const { entries } = await scanToLimit(database, prefixRange(prefix), {
        ...options,
        limit: 10_000,
      });
      const keys = new Set(entries.map(({ key }) => key));
      return [
        ...leases.filter(({ id }) => this.#requested.has(leaseKeyOf(id)))
          .map(({ id }) => `Lease ${id} never ends`),
        ...entries.filter(({ lease }) => lease).map(({ key }) => `${key} outlives its lease`),
        ...this.#detached.filter((key) => !keys.has(key)).map((key) => `${key} is lost`),
      ];
    });
  }

  /** Returns the outcome of a request about a lease; undefined if it is unknown. */
  async #call(
    op: "renew" | "inspect" | "revoke",
    lease: HeldLease,
    via?: SimMember,
  ): Promise<string | undefined> {
    const result = await this.#ask(
      (database, options) => database.lease({ op, lease: lease.id, token: "" }, options),
      via,
    );
    if (result?.outcome === "lease_not_found") this.#sawEnded(lease);
    return result?.outcome;
  }

  /** Sends a request. Returns undefined if it fails, or the member dies. */
  #ask<Result>(
    send: (database: Database, options: { deadlineMs: number }) => Promise<Result>,
    member: SimMember | undefined = memberOf(this.#stage),
  ): Promise<Result | undefined> {
    const { scheduler, notes, members } = this.#stage;
    this.#rateMax = Math.max(this.#rateMax, ...members().map(({ setting }) => setting.rate));
    const database = member?.node?.database;
    if (member === undefined || database === undefined) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const timer = scheduler.after(3 * requestMs, () => resolve(undefined));
      send(database, member.deadline(requestMs)).then(resolve, (error) => {
        if (!hasCode(error)) notes.wrongs.push(String(error?.stack ?? error));
        resolve(undefined);
      }).finally(() => timer.cancel());
    });
  }

  #safeUntilMs({ renewedAtMs, ttlMs }: HeldLease): number {
    return renewedAtMs + ttlMs / this.#rateMax;
  }

  #sawEnded(lease: HeldLease): void {
    lease.seenEndedAtMs = Math.min(lease.seenEndedAtMs, this.#stage.scheduler.nowMs);
  }

  #report({ id }: HeldLease, what: string): void {
    this.#stage.notes.wrongs.push(`Lease ${id} ${what}`);
  }
}

function isReadable({ keys, isRemoved }: HeldLease): boolean {
  return keys.length > 0 && !isRemoved;
}
