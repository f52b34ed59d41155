/**
 * Copies the sources of a split or a merge into its targets, while clients go on.
 *
 * 1. **Rounds.** Each copies the entries of the trees up to a closed version, above that of the round before: all
 *    versions of keys, the index of expiries, remembered requests and change records.
 * 2. **Cede**, once a round is small. From here on clients wait.
 * 3. A last round, and **complete**.
 *
 * A key goes to the target of its hash, and so does each change of it: a shard alone tells all of its past.
 *
 * Invariants:
 *
 *  1. A round reads one state of each tree, whatever is merged or replaced meanwhile.
 *  2. A hold keeps VACUUM from all that the next round has to copy. If it ends, the copy fails.
 *
 * @module
 */
import { type Clock, invariant } from "../../storage/env/mod.ts";
import {
  changeSpace,
  type ContentEntry,
  expirySpace,
  horizonOf,
  type Horizons,
  lockSpace,
  requestSpace,
  type RetentionRule,
  Slices,
} from "../../storage/mod.ts";
import { pause } from "../shard/pause.ts";
import { ShardError } from "../errors.ts";
import { ChangeRecordBuilder, decodeChangeRecord } from "../shard/change_record.ts";
import { encodeCommand, footprint } from "../shard/command.ts";
import type { Reshard } from "../shard/commands/reshard.ts";
import type { SnapshotHold } from "../shard/database.ts";
import { parseExpiryKey } from "../shard/expiry_index.ts";
import type { VersionGiver } from "../shard/given_versions.ts";
import { userKeyOf } from "../shard/key_codec.ts";
import type { Leader, Offer } from "../shard/leader.ts";
import type { ReadGate } from "../shard/read_gate.ts";
import { firstKeyOfRequest } from "../shard/request_memory.ts";
import type { ShardParts } from "./shard.ts";

/** Dependencies of a copy. */
export interface CopyConfig {
  /** In the order of their hashes. */
  readonly sources: readonly Pick<ShardParts, "engine" | "replica" | "leader" | "group" | "gate">[];
  readonly targets: readonly Pick<ShardParts, "leader">[];
  /** Returns the place of a key's target. */
  targetOf(key: string): number;
  /** The attempt. */
  readonly epoch: number;
  /** Chooses versions that all shards have closed. */
  readonly gate: Pick<ReadGate, "version">;
  readonly oracle: VersionGiver;
  readonly clock: Clock;
  /** Size at which a piece is sent. */
  readonly pieceSizeBytes: number;
  readonly signal: AbortSignal;
}

/** Entries in the order of keys, those of a key oldest first; undefined for a chance to pause. */
type Entries = Generator<ContentEntry | undefined, void, undefined>;

/** After a round of so few pieces, or as quick, the next one is short enough for clients to wait. */
const smallPieceCount = 8;
const quickMs = 100;
/** A round with a larger part of the bytes of the one before gains nothing. */
const gainingPart = 0.75;
const stalledCountMax = 4;
/** The part of the thread that rounds take while they gain. */
const threadShare = 0.2;
const entriesPerStep = 64;
/** Size of an entry beside its key and value, at most. */
const entrySizeBytes = 16;
const stepMsMax = 10_000;
/** Time from `cede` to `complete`. Clients wait meanwhile. */
const cededMsMax = 3_000;
const againMs = 20;

/**
 * Fills the targets, and leaves the sources ceded.
 *
 * @throws {ShardError} @throws {StorageError} Then the targets are of no use. @throws The reason of the signal.
 */
export async function copyShards(config: CopyConfig): Promise<void> {
  using copy = new ShardCopy(config);
  await copy.run();
}

class ShardCopy implements Disposable {
  readonly #config: CopyConfig;
  readonly #feeds: readonly PieceFeed[];
  #holds: SnapshotHold[] = [];
  /** All up to it is in the targets. */
  #copied = 0;
  #endMs = Infinity;

  constructor(config: CopyConfig) {
    this.#config = config;
    this.#feeds = config.targets.map(({ leader }) =>
      new PieceFeed(config.pieceSizeBytes, (command) => this.#send(leader, command))
    );
  }

  async run(): Promise<void> {
    const { sources, clock } = this.#config;
    await this.#catchUp();
    this.#endMs = clock.monotonicMs() + cededMsMax;
    await this.#cede();
    await this.#round(Infinity, 1);
    this.#checkHolds();
    const horizons = joinedHorizons(sources.map(({ engine }) => engine.applied.horizons));
    const { abandoned } = sources[0].replica;
    await Promise.all(this.#feeds.map((feed) => feed.complete({ horizons, abandoned })));
  }

  [Symbol.dispose](): void {
    for (const hold of this.#holds.splice(0)) hold.release();
  }

  /** Copies in rounds until little is left. @throws {ShardError} `overloaded` if it gets no less. */
  async #catchUp(): Promise<void> {
    const { gate, sources, clock, pieceSizeBytes } = this.#config;
    for (let before = Infinity, stalledCount = 0; stalledCount < stalledCountMax;) {
      const through = await gate.version(this.#deadline());
      // Placed shards may have closed it on other nodes only.
      await Promise.all(sources.map(({ gate }) => gate.reach(through, this.#deadline())));
      const startMs = clock.monotonicMs();
      const sizeBytes = await this.#round(through, stalledCount === 0 ? threadShare : 1);
      const isShort = sizeBytes <= smallPieceCount * pieceSizeBytes ||
        clock.monotonicMs() - startMs <= quickMs;
      // The first round also waits until the targets have leaders.
      if (isShort && before < Infinity) return;
      if (sizeBytes > gainingPart * before) stalledCount++;
      before = sizeBytes;
    }
    throw new ShardError("overloaded", "Cannot catch up: clients write as fast as it copies");
  }

  /** Copies what lies above the last round. @param through `Infinity` after `cede`. @returns Its bytes. */
  async #round(through: number, threadShare: number): Promise<number> {
    const { sources, oracle, clock, signal } = this.#config;
    const isLast = through === Infinity;
    const above = isLast
      ? Math.max(...sources.map(({ replica }) => replica.versionLimit))
      : through;
    this.#checkHolds();
    // The versions of a single shard are not the oracle's. Those of the targets have to lie above them.
    await oracle.draw(1, { above, ...this.#deadline() });
    this.#checkHolds();
    if (!isLast) this.#hold(through);
    const span = { after: this.#copied, through };
    const slices = new Slices(clock, { threadShare, signal });
    let count = 0;
    let sizeBytes = 0;
    for (const entry of merged(sources.map(({ engine }) => engine.entries(span)))) {
      if (entry === undefined || ++count % entriesPerStep === 0) await slices.next();
      if (entry === undefined) continue;
      sizeBytes += sizeOf(entry);
      for (const [target, part] of this.#partsOf(entry)) {
        const full = this.#feeds[target].add(part);
        if (full !== undefined) await full;
      }
    }
    if (!isLast) await Promise.all(this.#feeds.map((feed) => feed.flush()));
    this.#copied = through;
    return sizeBytes;
  }

  /** Has the sources cede, and waits until that is applied here. */
  async #cede(): Promise<void> {
    const { sources, epoch } = this.#config;
    await Promise.all(sources.map(async ({ leader, group, replica }) => {
      await this.#send(leader, { kind: "reshard", step: "cede", epoch });
      const options = this.#deadline();
      while (replica.tenure.epoch < epoch || replica.tenure.cededAt === 0) {
        await group.whenApplied(replica.appliedIndex + 1, options);
      }
    }));
  }

  /** Moves the holds to the end of a round. Those of before have done their work once it reads the trees. */
  #hold(version: number): void {
    const before = this.#holds;
    this.#holds = [];
    try {
      for (const { replica } of this.#config.sources) {
        const holder = { kind: "copy", owner: "split or merge" } as const;
        this.#holds.push(replica.hold(holder, { version, readsChanges: true }));
      }
    } finally {
      for (const hold of before) hold.release();
    }
  }

  /** Checks that VACUUM has not passed the last round, that no tree was replaced, and that the attempt goes on. */
  #checkHolds(): void {
    const { signal, sources, epoch } = this.#config;
    signal.throwIfAborted();
    if (sources.some(({ replica }) => replica.tenure.epoch > epoch)) {
      throw new ShardError("no_leader", "Cannot go on: another attempt has begun");
    }
    if (this.#holds.some(({ isEnded }) => isEnded)) {
      throw new ShardError("version_vacuumed", "Cannot go on: what was to be copied may be gone");
    }
  }

  /** Returns what the targets get of an entry, each with the place of its target. */
  #partsOf(entry: ContentEntry): readonly (readonly [number, ContentEntry])[] {
    const { targets, targetOf } = this.#config;
    const treeKey = entry.key;
    const space = treeKey[0];
    // None is held at the end, and targets begin without any.
    if (space === lockSpace) return [];
    if (space === changeSpace) return targets.length === 1 ? [[0, entry]] : cut(entry, targetOf);
    const key = space === expirySpace
      ? parseExpiryKey(treeKey).key
      : space === requestSpace
      ? firstKeyOfRequest(treeKey)
      : userKeyOf(treeKey);
    // The deletion of a range is remembered under no key, in whichever shard has run it.
    return key === "" ? targets.map((_, target) => [target, entry]) : [[targetOf(key), entry]];
  }

  async #send(leader: Pick<Leader, "runStep">, command: Reshard): Promise<void> {
    const { clock, signal } = this.#config;
    const options = this.#deadline();
    for (;;) {
      signal.throwIfAborted();
      try {
        return await runReshardStep(leader, command, options);
      } catch (error) {
        if (!(error instanceof ShardError) || error.code !== "overloaded") throw error;
        if (clock.monotonicMs() >= options.deadlineMs) throw error;
      }
      await pause(againMs, { clock, signal });
    }
  }

  #deadline(): { readonly deadlineMs: number } {
    return { deadlineMs: Math.min(this.#endMs, this.#config.clock.monotonicMs() + stepMsMax) };
  }
}

/** Has the leader of a shard apply a step. It may come twice. @throws {ShardError} */
export async function runReshardStep(
  leader: Pick<Leader, "runStep">,
  command: Reshard,
  options: { readonly deadlineMs: number },
): Promise<void> {
  const offer: Offer = {
    encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
    touched: footprint(command),
    probe: () => {},
    isRemembered: true,
    isStep: true,
    // A shard that has ceded serves nobody, also if the disk is full.
    freesRoom: command.step === "reclaim",
  };
  const { outcome } = await leader.runStep(offer, options);
  if (outcome === "committed") return;
  throw new ShardError("no_leader", `Cannot ${command.step}: the shard answers ${outcome}`);
}

/** Sends the pieces of one target: while one is on its way, the next one fills. */
class PieceFeed {
  readonly #sizeBytesMax: number;
  readonly #send: (command: Reshard) => Promise<void>;
  #entries: ContentEntry[] = [];
  #sizeBytes = 0;
  #count = 0;
  #sending: Promise<void> = Promise.resolve();

  constructor(sizeBytesMax: number, send: (command: Reshard) => Promise<void>) {
    this.#sizeBytesMax = sizeBytesMax;
    this.#send = send;
  }

  /** Adds an entry. Returns a promise if the caller has to wait. */
  add(entry: ContentEntry): Promise<void> | undefined {
    const sizeBytes = sizeOf(entry);
    const full = this.#sizeBytes + sizeBytes > this.#sizeBytesMax ? this.#next() : undefined;
    this.#entries.push(entry);
    this.#sizeBytes += sizeBytes;
    return full;
  }

  /** Resolves once all entries are applied. */
  async flush(): Promise<void> {
    await this.#next();
    await this.#sending;
  }

  async complete(
    facts: Pick<Extract<Reshard, { step: "complete" }>, "horizons" | "abandoned">,
  ): Promise<void> {
    await this.flush();
    await this.#send({ kind: "reshard", step: "complete", number: ++this.#count, ...facts });
  }

  /** Sends the entries once the piece before is applied. */
  async #next(): Promise<void> {
    const entries = this.#entries;
    if (entries.length === 0) return;
    this.#entries = [];
    this.#sizeBytes = 0;
    await this.#sending;
    this.#sending = this.#send({ kind: "reshard", step: "copy", number: ++this.#count, entries });
    // Whoever sends next hears of the failure.
    this.#sending.catch(() => {});
  }
}

function sizeOf({ key, value }: ContentEntry): number {
  return entrySizeBytes + key.length + value.length;
}

/** Merges the entries of one or two trees. What stands in both comes once. */
function* merged([left, right]: readonly Entries[]): Entries {
  if (right === undefined) return yield* left;
  try {
    let [one, other] = [left.next(), right.next()];
    while (!one.done || !other.done) {
      const [first, second] = [one.value, other.value];
      const order = one.done ? 1 : other.done ? -1 : orderOf(first, second);
      yield (order === 0 && first && second ? joined(first, second) : order < 0 ? first : second) ??
        undefined;
      if (order <= 0) one = left.next();
      if (order >= 0) other = right.next();
    }
  } finally {
    left.return();
    right.return();
  }
}

/** Compares two entries. A pause comes before any of them. */
function orderOf(left: ContentEntry | void, right: ContentEntry | void): number {
  if (!left || !right) return left ? 1 : -1;
  return left.key === right.key ? left.version - right.version : left.key < right.key ? -1 : 1;
}

/** Returns one entry for two of the same key and version: each shard of a transaction has a record of its part. */
function joined(left: ContentEntry, right: ContentEntry): ContentEntry {
  if (left.key[0] !== changeSpace) return left;
  const commits = [left, right].flatMap(({ value }) => decodeChangeRecord(value));
  invariant(commits.length === 2, "The part of a transaction has a change record of its own");
  const changes = commits.flatMap((commit) => commit.changes);
  let { value } = left;
  const record = new ChangeRecordBuilder((_key, _version, bytes) => value = bytes.slice());
  record.begin(left.version, { writer: commits[0].writer, changeCount: changes.length });
  for (const { key, kind } of changes) record.add(key, kind);
  record.flush();
  return { ...left, value };
}

/**
 * Cuts a change record by the targets of its keys. Each new record has commits that followed each other: who merges
 * the trees takes their records in the order of their last commits.
 */
function cut(
  entry: ContentEntry,
  targetOf: (key: string) => number,
): (readonly [number, ContentEntry])[] {
  const parts: (readonly [number, ContentEntry])[] = [];
  let last = 0;
  const record = new ChangeRecordBuilder((key, version, bytes) =>
    parts.push([last, { ...entry, key, version, value: bytes.slice() }])
  );
  for (const { version, writer, changes } of decodeChangeRecord(entry.value)) {
    // An older program may have left the changes of other shards here.
    const byTarget = Map.groupBy(changes, ({ key }) => Math.max(0, targetOf(key)));
    for (const [target, some] of byTarget) {
      if (target !== last || byTarget.size > 1) record.flush();
      if (byTarget.size > 1) record.discard();
      last = target;
      record.begin(version, { writer, changeCount: some.length });
      for (const { key, kind } of some) record.add(key, kind);
    }
    if (byTarget.size > 1) record.flush();
  }
  record.flush();
  return parts;
}

/** Returns the horizons of a tree with the keys of others: no key's lies below what it had. */
export function joinedHorizons(all: readonly Horizons[]): Horizons {
  const largest = (versionOf: (horizons: Horizons) => number) => Math.max(...all.map(versionOf));
  const rules = new Map<string, RetentionRule>();
  for (const rule of all.flatMap(({ rules }) => rules)) {
    const { prefix, versionCount } = rule;
    // If the sources differ, a rule stays rather than goes.
    if (rules.get(prefix)?.isRetired === false) continue;
    const countedFrom = largest((horizons) => {
      const own = horizons.rules.find((other) => other.prefix === prefix);
      const isKept = own?.countedFrom !== undefined && own.versionCount >= versionCount;
      return isKept ? own.countedFrom : horizonOf(horizons, prefix);
    });
    const version = largest((horizons) => horizonOf(horizons, prefix));
    rules.set(prefix, { ...rule, version, countedFrom });
  }
  return {
    userVersion: largest(({ userVersion }) => userVersion),
    expiryVersion: largest(({ expiryVersion }) => expiryVersion),
    changeVersion: largest(({ changeVersion }) => changeVersion),
    requestVersion: largest(({ requestVersion }) => requestVersion),
    rules: [...rules.values()].sort((left, right) => left.prefix < right.prefix ? -1 : 1),
  };
}
