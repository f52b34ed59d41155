/**
 * A shard without a leader as a lasting fault, which checks AVL-4 while the workloads of a run go on.
 *
 * The shard loses its leader just as it is about to decide a transaction with a range check. Leases with a key there
 * then expire or are revoked, and clients keep retrying transactions and prefix deletes that need the shard or a key in
 * doubt. Single-key reads and writes of the other shards must succeed: on the keys of all these, on new keys in their
 * ranges, and on the keys that other workloads lock. Only a key that a transaction in doubt writes is exempt.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { ShardError } from "../../../server/node/mod.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import type { Check, Command, Database } from "../../../sharding/shard/api/database.ts";
import type { LockingAttempt } from "../../../sharding/shard/commands/locks.ts";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import type { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { coverageMark, type Random } from "../../../storage/env/mod.ts";
import { leaseKeyOf } from "../../../storage/mod.ts";
import { note } from "../node/nemesis.ts";
import { type ClusterStage, text } from "./cluster_clients.ts";
import { type ClusterNemesis, sleepExactly } from "./faults/fault.ts";
import { cutGroup } from "./faults/group_cut.ts";
import { LockObserver } from "./lock_observer.ts";
import type { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** The parts of a run that the fault uses. */
export type LeaderlessStage =
  & Pick<ClusterNemesis, "scheduler" | "network" | "members" | "random" | "table" | "note">
  & { readonly kind: Pick<ClusterNemesis["kind"], "isNarrow"> };

/** Whether versions follow the true time. Otherwise nothing is said about when a read lock expires. */
type TimeNotes = Pick<ClusterStage["notes"], "isTimeKept">;

type Request<Answer> = (database: Database, options: { deadlineMs: number }) => Promise<Answer>;

const fault = "lasting leaderless shard";
const prefix = "leaderless/";
const checkedPrefix = `${prefix}checked/`;
const deletedPrefix = `${prefix}deleted/`;
const leaseTtlMs = 2_000;
/** Time for coordinators to notice the fault, and for the lease and the read locks of this file to expire. */
const noticedMs = 4_000;
/** A request must not wait this long for locks that nothing in doubt holds. */
const requestMs = 3_000;
/** Longer than that, so that locks which are held until the deadline fail a request. */
const retriedRequestMs = 10_000;
/** All checks end within this time. It is well above the lifetime of read locks. */
const servedMsMax = 30_000;
const stepMsMax = 60_000;
const workloadKeyCountMax = 24;
const value = text("1");

/**
 * Makes one shard leaderless, requires service from the others, and ends the fault. The cluster must be healthy, with
 * buggify points off. It does nothing in an overloaded run, beside an absent member, during a split, merge or
 * move, or unless there are several shards with several voters.
 *
 * @returns The number of requests that it has checked.
 */
export async function outlastLeaderlessShard(
  stage: LeaderlessStage,
  notes: TimeNotes,
): Promise<number> {
  const { scheduler } = stage;
  const random = stage.random.fork("leaderless shard");
  const target = await scheduler.until(drawTarget(stage, random), stepMsMax);
  if (target === undefined) return 0;
  using locks = new LockObserver();
  const outage = new Outage(stage, { ...target, random, locks, notes });
  const checkedCount = await scheduler.until(outage.run(), 2 * stepMsMax);
  await scheduler.until(outage.expectLeasesEnded(), 2 * stepMsMax);
  return checkedCount;
}

interface Target {
  readonly map: ShardMap;
  /** The place of the shard in the map, and its group. */
  readonly lost: number;
  readonly groupId: number;
}

async function drawTarget(
  { members, kind }: LeaderlessStage,
  random: Random,
): Promise<Target | undefined> {
  const asked = members.find(({ node }) => node?.cluster.isMetaLeader);
  const cluster = asked?.node?.cluster;
  const areAllOpen = members.every(({ node }) => node !== undefined);
  if (asked === undefined || cluster === undefined || !areAllOpen || kind.isNarrow) {
    return undefined;
  }
  const view = await cluster.view(asked.deadline(1_000)).catch(() => undefined);
  const isSteady = view !== undefined && !view.isChanging && cluster.resharding === undefined &&
    view.members.every(({ isAlive }) => isAlive);
  const map = cluster.shardMap;
  if (!isSteady || map.count === 1 || view.replicaCount === 1) return undefined;
  const lost = random.below(map.count);
  const groupId = members.flatMap(({ node }) => shardProgress(node) ?? [])
    .find((one) => shardIdOf(one.groupId) === map.idOf(lost))?.groupId;
  return groupId === undefined ? undefined : { map, lost, groupId };
}

interface OutageConfig extends Target {
  readonly random: Random;
  readonly locks: LockObserver;
  readonly notes: TimeNotes;
}

class Outage {
  readonly #stage: LeaderlessStage;
  readonly #config: OutageConfig;
  /** The keys of the leases that were attached. */
  readonly #leased: string[] = [];
  #cut: Disposable | undefined;
  #isOver = false;
  #checkedCount = 0;

  constructor(stage: LeaderlessStage, config: OutageConfig) {
    this.#stage = stage;
    this.#config = config;
  }

  async run(): Promise<number> {
    const revoked = await this.#grant("revoked/", 4 * stepMsMax);
    await this.#grant("expired/", leaseTtlMs);
    const [read, [doubtful]] = [this.#healthyKeys("read/"), this.#healthyKeys("doubtful/")];
    const [retried, beside] = [this.#healthyKeys("retried/"), this.#healthyKeys("beside/")];
    let clients: Promise<void>[] = [];
    try {
      await this.#cutBeforeDecision({ read, doubtful });
      const deletion = {
        kind: "delete_range",
        range: prefixRange(deletedPrefix),
        keyCountMax: 100,
      } as const;
      clients = [
        this.#keepTrying(running(setting([...retried, this.#lostKey("retried/")]))),
        this.#keepTrying(running(setting([...beside, doubtful]))),
        this.#keepTrying(running(deletion)),
      ];
      if (revoked !== undefined) clients.push(this.#keepTrying(revoking(revoked)));
      await sleepExactly(this.#stage, noticedMs);
      const fresh = ["checked/", "deleted/"].flatMap((name) => this.#healthyKeys(name));
      const kept = [...this.#leased, ...read, ...retried, ...beside, ...this.#workloadKeys()];
      await Promise.all([
        ...fresh.map((key) => this.#expectServed(key, { kind: "put", key, value })),
        ...kept.filter((key) => !this.#isLost(key))
          .map((key) => this.#expectServed(key, failingDelete(key))),
      ]);
      coverageMark("key in doubt beside served keys", this.#isWrittenInDoubt(doubtful));
    } finally {
      this.#isOver = true;
      this.#cut?.[Symbol.dispose]();
    }
    await Promise.all(clients);
    if (revoked !== undefined) await this.#untilDone("a revocation", revoking(revoked));
    return this.#checkedCount;
  }

  /** Requires that the keys of the leases go once the shard has a leader again, and never some without the others. */
  async expectLeasesEnded(): Promise<void> {
    for (const keys of Map.groupBy(this.#leased, (key) => key.split("/")[1]).values()) {
      await this.#untilDone(`the end of the lease of ${keys[0]}`, async (database, options) => {
        const { values } = await database.getMany(keys, options);
        const left = keys.filter((_, at) => values[at] !== undefined);
        if (left.length > 0) deepEqual(left, keys, "A lease has lost only some of its keys");
        return left.length === 0 || undefined;
      });
    }
  }

  /** Grants a lease in a healthy shard, with a key in every shard. Returns its ID, if that has succeeded. */
  async #grant(name: string, ttlMs: number): Promise<string | undefined> {
    const { random } = this.#config;
    let selector: string;
    do selector = random.bytes(4).toHex(); while (this.#isLost(leaseKeyOf(selector)));
    const request = { id: random.bytes(16).toHex(), fingerprint: random.bytes(16).toHex() };
    const granted = await this.#send((database, options) =>
      database.lease({ op: "grant", lease: selector, token: "", ttlMs, request }, options)
    );
    if (granted instanceof ShardError || granted.outcome !== "done") return undefined;
    const keys = [...this.#healthyKeys(name), this.#lostKey(name)];
    const result = await this.#send(running(setting(keys, { lease: granted.id })));
    if (!(result instanceof ShardError) && result.outcome === "committed") {
      this.#leased.push(...keys);
    }
    return granted.id;
  }

  /** Cuts the shard off once a transaction that it is to decide has locked a range, and read and written some keys. */
  async #cutBeforeDecision(
    { read, doubtful }: { readonly read: readonly string[]; readonly doubtful: string },
  ): Promise<void> {
    const { locks, groupId } = this.#config;
    const stage = this.#stage;
    const home = this.#lostKey("home/");
    const cut = (): void => {
      if (this.#cut !== undefined) return;
      note(stage.table, fault);
      stage.note("nemesis", `${fault}: ${shardIdOf(groupId)}`);
      this.#cut = cutGroup(stage.network, groupId);
    };
    const range = prefixRange(checkedPrefix);
    const listed = await this.#send((database, options) => database.count(range, options));
    if (listed instanceof ShardError) return cut();
    const checks = [
      { range, since: listed.version },
      ...read.map((key) => ({ key, version: null })),
    ];
    const prepared = Promise.withResolvers<void>();
    locks.onPrepare = ({ firstKey }) => {
      if (firstKey !== home) return;
      cut();
      prepared.resolve();
    };
    await Promise.race([
      prepared.promise,
      this.#send(running(setting([home, doubtful], { checks }))),
    ]);
    locks.onPrepare = undefined;
    cut();
  }

  /** Requires that a key can be read, also within the session of another shard's write, and written. */
  async #expectServed(key: string, write: Command): Promise<void> {
    await this.#expect(key, "a get", (database, options) => database.get(key, options));
    await this.#expect(key, "a write", async (database, options) => {
      const { outcome } = await database.run(write, options);
      equal(outcome, write.kind === "put" ? "committed" : "condition_failed");
      return outcome;
    });
    const other = this.#config.random.below(this.#config.map.count - 1);
    const session = { kind: "delete", key: this.#healthyKeys("session/")[other] } as const;
    await this.#expect(key, "a get in a session", async (database, options) => {
      const result = await database.run(session, options);
      const sessionVersion = result.outcome === "committed" ? result.version : 0;
      return database.get(key, { ...options, freshness: { kind: "eventual", sessionVersion } });
    });
  }

  /** Repeats a request until it succeeds. Locks may fail it only for as long as the guarantee allows. */
  async #expect(key: string, what: string, request: Request<unknown>): Promise<void> {
    const { locks, notes } = this.#config;
    const title = `${what} of ${key} beside a leaderless shard`;
    await this.#untilDone(title, async (database, options) => {
      if (this.#isWrittenInDoubt(key)) return true;
      try {
        await request(database, options);
        return ++this.#checkedCount;
      } catch (error) {
        if (!(error instanceof ShardError) || error.code !== "contended") throw error;
        const holders = locks.holdersOf(key).filter((one) => this.#isInDoubt(one));
        if (holders.length === 0) {
          throw new Error(`No transaction in doubt explains why ${title} fails`, { cause: error });
        }
        const mayExpire = holders.every(({ readsExpireAt }) => readsExpireAt !== undefined);
        if (mayExpire && !notes.isTimeKept) return true;
        throw error;
      }
    });
  }

  /** Repeats a request until it has a result. @throws with its last failure, if that takes too long. */
  async #untilDone(title: string, request: Request<unknown>): Promise<void> {
    const { scheduler } = this.#stage;
    for (const endMs = scheduler.nowMs + servedMsMax;; await sleepExactly(this.#stage, 100)) {
      const result = await this.#send(request);
      if (result !== undefined && !(result instanceof ShardError)) return;
      if (scheduler.nowMs >= endMs) throw new Error(`No progress with ${title}: ${result}`);
    }
  }

  /** Repeats a request until the fault ends, as an impatient client does. Its last one may outlast that. */
  async #keepTrying(request: Request<unknown>): Promise<void> {
    while (!this.#isOver) {
      await this.#send(request, retriedRequestMs);
      await sleepExactly(this.#stage, 100);
    }
  }

  /** Sends a request through any data node. Returns its failure as a value. */
  async #send<Answer>(request: Request<Answer>, limitMs = requestMs): Promise<Answer | ShardError> {
    const up = this.#stage.members.filter(({ node }) => node?.cluster.holdsData === true);
    const member: SimMember | undefined = up[this.#config.random.below(Math.max(1, up.length))];
    const gone = new ShardError("stopped", "The node does not respond");
    if (member?.node === undefined) return gone;
    const timeout = Promise.withResolvers<ShardError>();
    const timer = this.#stage.scheduler.after(3 * limitMs, () => timeout.resolve(gone));
    try {
      return await Promise.race([
        request(member.node.database, member.deadline(limitMs)),
        timeout.promise,
      ]);
    } catch (error) {
      if (error instanceof ShardError) return error;
      throw error;
    } finally {
      timer.cancel();
    }
  }

  /** Draws some of the user keys that other workloads have locked. */
  #workloadKeys(): string[] {
    const { locks, random } = this.#config;
    const keys = [...locks.keys].filter((key) =>
      /^[ -~]+$/.test(key) && !key.startsWith(prefix) &&
      !this.#isLost(key)
    );
    while (keys.length > workloadKeyCountMax) keys.splice(random.below(keys.length), 1);
    return keys;
  }

  #isWrittenInDoubt(key: string): boolean {
    return this.#config.locks.writersOf(key).some((one) => this.#isInDoubt(one));
  }

  #isInDoubt({ firstKey }: LockingAttempt): boolean {
    return this.#isLost(firstKey);
  }

  #isLost(key: string): boolean {
    return this.#config.map.shardOf(key) === this.#config.lost;
  }

  #healthyKeys(name: string): string[] {
    return keyPerShard(this.#config.map, prefix + name).filter((key) => !this.#isLost(key));
  }

  #lostKey(name: string): string {
    return keyPerShard(this.#config.map, prefix + name)[this.#config.lost];
  }
}

/** Returns one key of each shard, in the order of the shards. */
function keyPerShard(map: ShardMap, start: string): string[] {
  const keys = new Map<number, string>();
  for (let count = 0; keys.size < map.count; count++) {
    keys.set(map.shardOf(start + count), start + count);
  }
  return [...keys].sort(([left], [right]) => left - right).map(([, key]) => key);
}

function setting(
  keys: readonly string[],
  { lease, checks = [] }: { readonly lease?: string; readonly checks?: readonly Check[] } = {},
): Command {
  const mutations = keys.map((key) => ({ op: "set", key, value: { ...value, lease } } as const));
  return { kind: "transaction", checks, mutations, reads: [] };
}

/** It waits for locks like every write, but changes nothing that other checks compare. */
function failingDelete(key: string): Command {
  return { kind: "delete", key, condition: { kind: "version", versions: [1] } };
}

function running(command: Command): Request<Awaited<ReturnType<Database["run"]>>> {
  return (database, options) => database.run(command, options);
}

function revoking(lease: string): Request<unknown> {
  return (database, options) => database.lease({ op: "revoke", lease, token: "" }, options);
}
