/**
 * Copies the sources of a split or a merge into its targets, while clients go on.
 *
 * 1. **Rounds.** Each copies the entries of the trees up to a closed version, above that of the round before: all
 *    versions of keys and their entries in indexes, the index of expiries, remembered requests and change records.
 * 2. **Cede**, once little is left, which `copy_throttle.ts` ensures. From here on clients wait.
 * 3. A last round, and **complete**.
 *
 * A key goes to the target of its hash, and so does each change of it: a shard alone tells all of its past.
 *
 * Each piece tells its target how far it is filled. So another attempt, on any node, ends the round that was begun.
 *
 * Invariants:
 *
 *  1. A round reads one state of each tree, whatever is merged or replaced meanwhile.
 *  2. A hold keeps VACUUM from all that this round and the next have to copy. If it ends, the copy fails.
 *  3. No attempt goes on within a key: another tree may have lost the tombstone of a value that was copied.
 *  4. A target gets each drop that hides one of its entries, though the sources may forget it meanwhile.
 *
 * @module
 */
import { buggify, type Clock, ignoring, invariant, Slices } from "../../storage/env/mod.ts";
import {
  changeSpace,
  type ContentEntry,
  countStart,
  decidingKeys,
  type Engine,
  expirySpace,
  type Horizons,
  indexedKeyOf,
  indexSpace,
  isDeclared,
  joinedFloors,
  linkedKeyOf,
  linkSpace,
  lockSpace,
  ReadTask,
  requestSpace,
  type RetentionRule,
  ruleHorizonOf,
  ruleOf,
} from "../../storage/mod.ts";
import { pause } from "../shard/model/pause.ts";
import { ShardError } from "../shard/model/errors.ts";
import {
  ChangeRecordBuilder,
  changeTreeKey,
  decodeChangeRecord,
} from "../shard/model/change_record.ts";
import { encodeCommand, footprint } from "../shard/commands/command.ts";
import { type Reshard, sizeOf } from "../shard/commands/reshard.ts";
import { joinedCatalog } from "../shard/model/declarations.ts";
import { parseExpiryKey } from "../shard/model/expiry_index.ts";
import type { VersionGiver } from "../shard/replica/given_versions.ts";
import { userKeyOf } from "../shard/model/key_codec.ts";
import type { Leader, Offer } from "../shard/replica/leader.ts";
import type { ReadGate } from "../shard/replica/read_gate.ts";
import { firstKeyOfRequest } from "../shard/model/request_memory.ts";
import type { CopyPlace } from "../shard/commands/lifecycle.ts";
import type { RaftGroup } from "../../consensus/mod.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { AppliedResult } from "../shard/model/command_result.ts";
import type { ShardRecord } from "../cluster/state/shards_state.ts";
import { stalledRatio } from "./copy_throttle.ts";
import { divided } from "./large_records.ts";
import { PieceFeed } from "./piece_feed.ts";

/** A shard replica on this node, as splits and merges use it. */
export interface LocalShard {
  readonly groupId: number;
  readonly record: ShardRecord;
  readonly engine: Engine;
  readonly replica: Replica;
  readonly group: RaftGroup<AppliedResult>;
  readonly leader: Leader;
  readonly gate: ReadGate;
  /** Is told of read errors, to repair corrupt tables. */
  readonly repair: { met(error: unknown): void };
}

/** Dependencies of a copy. */
export interface CopyConfig {
  /** In the order of their hashes. */
  readonly sources: readonly Pick<LocalShard, "engine" | "replica" | "leader" | "group" | "gate">[];
  readonly targets: readonly Pick<LocalShard, "leader" | "replica" | "group">[];
  /** Returns the place of a key's target. */
  targetOf(key: string): number;
  /** The attempt, and its number among those of the job. */
  readonly epoch: number;
  readonly attempt: number;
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

/** Clients can wait for a backlog of so few pieces, or for one that is copied so quickly. */
const smallPieceCount = 2;
const quickMs = 250;
/** Each stalled round doubles the acceptable backlog, up to this many pieces. */
const backlogPieceCountMax = 16;
/** Ends the rounds even if throttling the sources does not shrink the backlog. */
const stalledCountMax = 16;
/** Numbers of pieces that each attempt has. */
const pieceCountMax = 2 ** 32;
const entriesPerStep = 64;
const stepMsMax = 10_000;
/** Time from `cede` to `complete`. Clients wait meanwhile. */
const cededMsMax = 3_000;
/** The same in commit latencies, if that is longer. */
const cededCommitCountMax = 12;
const againMs = 20;
/** The time for which a piece is repeated while its target is busy, such as with a large compaction. */
const busyMsMax = 300_000;
const busyCodes: ReadonlySet<string> = new Set([
  "overloaded",
  "deadline_exceeded",
  "outcome_unknown",
]);

/**
 * Fills the targets, and leaves the sources ceded.
 *
 * @throws {ShardError} @throws {StorageError} Then the targets are of no use. @throws The reason of the signal.
 */
export async function copyShards(config: CopyConfig): Promise<void> {
  using copy = new ShardCopy(config);
  await copy.run();
}

/**
 * Holds in the sources what an attempt needs to go on with some targets, as far as this node knows them.
 *
 * @returns Undefined if it cannot go on.
 */
export function holdToResume(
  { sources, targets }: Pick<CopyConfig, "sources" | "targets">,
): Disposable | undefined {
  const places = placesOf(targets);
  if (places === undefined) return undefined;
  const { after, through } = spanOf(places);
  const version = after || through || Infinity;
  return ignoring(ShardError, () => holdIn(sources, version), "version_vacuumed");
}

class ShardCopy implements Disposable {
  readonly #config: CopyConfig;
  readonly #feeds: readonly PieceFeed[];
  #holds: Holds | undefined;
  /** All up to it is in the targets. */
  #copied = 0;
  #endMs = Infinity;
  #isDisposed = false;
  /** Bytes that the current round has copied, and `#writtenBytes` at its start. */
  #roundBytes = 0;
  #writtenBytesBefore: number;

  constructor(config: CopyConfig) {
    this.#config = config;
    this.#writtenBytesBefore = this.#writtenBytes;
    this.#feeds = config.targets.map(({ leader }) =>
      new PieceFeed({
        clock: config.clock,
        pieceSizeBytes: config.pieceSizeBytes,
        number: config.attempt * pieceCountMax,
        send: (command) => this.#offerPiece(leader, command),
        writeShare: () => this.#backlogBytes / Math.max(1, this.#roundBytes),
      })
    );
  }

  get #writtenBytes(): number {
    return this.#config.sources.reduce((sum, { engine }) => sum + engine.writtenBytes, 0);
  }

  /** Approximate size of the next round. */
  get #backlogBytes(): number {
    return this.#writtenBytes - this.#writtenBytesBefore;
  }

  async run(): Promise<void> {
    const { sources, clock } = this.#config;
    await this.#resume();
    await this.#catchUp();
    const commitMs = Math.max(...this.#feeds.map(({ window }) => window.baseMs));
    this.#endMs = clock.monotonicMs() + Math.max(cededMsMax, cededCommitCountMax * commitMs);
    await this.#cede();
    await this.#round(Infinity);
    this.#checkHolds();
    const horizons = joinedHorizons(sources.map(({ engine }) => engine.applied.horizons));
    const { abandoned } = sources[0].replica;
    await Promise.all(this.#feeds.map((feed) => feed.complete({ horizons, abandoned })));
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#holds?.[Symbol.dispose]();
  }

  /** Takes the targets over from the attempts before, and ends the round that those have begun. */
  async #resume(): Promise<void> {
    const { sources, targets, attempt } = this.#config;
    const number = attempt * pieceCountMax;
    await Promise.all(targets.map(async ({ leader, group, replica }) => {
      await this.#send(leader, { kind: "reshard", step: "open", number });
      const options = this.#deadline();
      while (replica.lifecycle.pieceCount < number) {
        await group.whenApplied(replica.appliedIndex + 1, options);
      }
    }));
    const places = placesOf(targets);
    if (places === undefined) {
      throw new ShardError(
        "no_leader",
        "Cannot continue: the new shards hold an incomplete copy round",
      );
    }
    const { after, through } = spanOf(places);
    this.#copied = after;
    if (after === through) return;
    await Promise.all(sources.map(({ gate }) => gate.reach(through, this.#deadline())));
    const starts = places.map((place) => place.after === through ? undefined : place.start);
    await this.#round(through, starts);
  }

  /** Copies in rounds until little is left. @throws {ShardError} `overloaded` if it gets no less. */
  async #catchUp(): Promise<void> {
    const { gate, sources, clock, pieceSizeBytes } = this.#config;
    for (let roundCount = 1, stalledCount = 0; stalledCount < stalledCountMax; roundCount++) {
      this.#writtenBytesBefore = this.#writtenBytes;
      const through = await gate.version(this.#deadline());
      // Placed shards may have closed it on other nodes only.
      await Promise.all(sources.map(({ gate }) => gate.reach(through, this.#deadline())));
      const startMs = clock.monotonicMs();
      await this.#round(through);
      const [sizeBytes, backlogBytes] = [this.#roundBytes, this.#backlogBytes];
      const tookMs = Math.max(1, clock.monotonicMs() - startMs);
      // On slow disks a smaller backlog hardly shortens the pause, and each round throttles clients further.
      const isSlow = this.#feeds.some(({ window }) => window.isSlow);
      const pieceCount = isSlow
        ? backlogPieceCountMax
        : Math.min(backlogPieceCountMax, smallPieceCount * 2 ** stalledCount);
      const isShort =
        backlogBytes <= Math.max(pieceCount * pieceSizeBytes, sizeBytes * quickMs / tookMs);
      // During the first round, compaction can spread even a small backlog over many tables.
      if (isShort && roundCount > 1) return;
      if (backlogBytes > stalledRatio * sizeBytes) stalledCount++;
    }
    throw new ShardError(
      "overloaded",
      "Cannot catch up: clients write as fast as the shard is copied",
    );
  }

  /**
   * Copies what lies above the last round.
   *
   * @param through `Infinity` after `cede`.
   * @param starts For each target the first key that it lacks; undefined if it lacks none.
   */
  async #round(
    through: number,
    starts: readonly (string | undefined)[] = this.#feeds.map(() => ""),
  ): Promise<void> {
    const { sources, oracle, clock, signal } = this.#config;
    const isLast = through === Infinity;
    const above = isLast
      ? Math.max(...sources.map(({ replica }) => replica.versionLimit))
      : through;
    this.#checkHolds();
    // The versions of a single shard are not the oracle's. Those of the targets have to lie above them.
    await oracle.draw(1, { above, ...this.#deadline() });
    this.#checkHolds();
    // An empty target needs only the state at the end of the round.
    if (!isLast) this.#hold(this.#copied || through);
    if (!isLast) await this.#tellDrops();
    const span = { after: this.#copied, through, start: starts.toSorted()[0] };
    for (const feed of this.#feeds) feed.span = isLast ? undefined : span;
    const slices = new Slices(clock, { signal });
    let count = 0;
    this.#roundBytes = 0;
    const task = new ReadTask({ slices });
    for (const entry of merged(sources.map(({ engine }) => engine.entries({ ...span, task })))) {
      if (entry === undefined || task.isWaiting || ++count % entriesPerStep === 0) {
        await task.pause();
      }
      if (entry === undefined) continue;
      this.#roundBytes += sizeOf(entry);
      for (const [target, part] of this.#partsOf(entry)) {
        const start = starts[target];
        if (start === undefined || entry.key < start) continue;
        const full = this.#feeds[target].add(part, entry.key, this.#roundBytes);
        if (full === undefined) continue;
        await slices.idle(full);
        if (buggify("copy_interrupted")) throw new ShardError("no_leader", "A simulation wants it");
      }
    }
    if (!isLast) await Promise.all(this.#feeds.map((feed) => feed.flush()));
    this.#copied = through;
  }

  /** Gives the targets the drops that a round may meet. The hold keeps later ones in the sources until the end. */
  async #tellDrops(): Promise<void> {
    const { sources, targets } = this.#config;
    const drops = joinedCatalog(sources.map(({ replica }) => replica.catalog))?.drops ?? [];
    if (drops.length === 0) return;
    const command = { kind: "reshard", step: "heed", number: 0, drops } as const;
    await Promise.all(targets.map(({ leader }) => this.#send(leader, command)));
    this.#checkHolds();
  }

  /** Has the sources cede, and waits until that is applied here. */
  async #cede(): Promise<void> {
    const { sources, epoch } = this.#config;
    await Promise.all(sources.map(async ({ leader, group, replica }) => {
      await this.#send(leader, { kind: "reshard", step: "cede", epoch });
      const options = this.#deadline();
      while (replica.lifecycle.epoch < epoch || replica.lifecycle.cededAt === 0) {
        await group.whenApplied(replica.appliedIndex + 1, options);
      }
    }));
  }

  /** Moves the holds to a version. */
  #hold(version: number): void {
    using _before = this.#holds;
    this.#holds = holdIn(this.#config.sources, version);
  }

  /** Checks that VACUUM has not passed the last round, that no tree was replaced, and that the attempt goes on. */
  #checkHolds(): void {
    const { signal, sources, epoch } = this.#config;
    signal.throwIfAborted();
    if (sources.some(({ replica }) => replica.lifecycle.epoch > epoch)) {
      throw new ShardError("no_leader", "Cannot continue: another attempt has begun");
    }
    if (this.#holds?.isEnded() === true) {
      throw new ShardError(
        "version_vacuumed",
        "Cannot continue: the versions to copy may have been removed",
      );
    }
  }

  /** Returns what the targets get of an entry, each with the place of its target. */
  #partsOf(entry: ContentEntry): readonly (readonly [number, ContentEntry])[] {
    const { targets, targetOf } = this.#config;
    const treeKey = entry.key;
    const space = treeKey[0];
    // None is held at the end, and targets begin without any.
    if (space === lockSpace) return [];
    if (space === changeSpace) {
      const records = targets.length === 1 ? [[0, entry] as const] : cut(entry, targetOf);
      return records.flatMap(([target, one]) =>
        divided(one).map((part) => [target, part] as const)
      );
    }
    if (space === indexSpace) return [[targetOf(indexedKeyOf(treeKey)), entry]];
    if (space === linkSpace) return [[targetOf(linkedKeyOf(treeKey)), entry]];
    const key = space === expirySpace
      ? parseExpiryKey(treeKey).key
      : space === requestSpace
      ? firstKeyOfRequest(treeKey)
      : userKeyOf(treeKey);
    // The deletion of a range is remembered under no key, in whichever shard has run it.
    return key === "" ? targets.map((_, target) => [target, entry]) : [[targetOf(key), entry]];
  }

  async #send(leader: Pick<Leader, "runStep">, command: Reshard): Promise<void> {
    if (!await this.#offer(leader, command)) throw refusal(command);
  }

  /** As `#offer`, but outlasts a busy target unless clients wait. A job has few attempts, whatever its size. */
  async #offerPiece(leader: Pick<Leader, "runStep">, command: Reshard): Promise<boolean> {
    const { clock, signal } = this.#config;
    const endMs = clock.monotonicMs() + busyMsMax;
    for (;;) {
      try {
        return await this.#offer(leader, command);
      } catch (error) {
        const isBusy = error instanceof ShardError && busyCodes.has(error.code);
        const mayWait = this.#endMs === Infinity && !this.#isDisposed;
        if (!isBusy || !mayWait || clock.monotonicMs() >= endMs) throw error;
      }
      await pause(againMs, { clock, signal });
    }
  }

  /** Returns false if the shard refuses the step. */
  async #offer(leader: Pick<Leader, "runStep">, command: Reshard): Promise<boolean> {
    const { clock, signal } = this.#config;
    const options = this.#deadline();
    for (;;) {
      signal.throwIfAborted();
      try {
        return await offerStep(leader, command, options);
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
  if (!await offerStep(leader, command, options)) throw refusal(command);
}

function refusal({ step }: Reshard): ShardError {
  return new ShardError("no_leader", `Cannot ${step}: the shard refused the step`);
}

async function offerStep(
  leader: Pick<Leader, "runStep">,
  command: Reshard,
  options: { readonly deadlineMs: number },
): Promise<boolean> {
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
  return outcome === "committed";
}

/** One version that is held in all sources. */
interface Holds extends Disposable {
  isEnded(): boolean;
}

/** Holds a version in each source, or its closed one if that is lower. @throws {ShardError} `version_vacuumed` */
function holdIn(sources: CopyConfig["sources"], wanted: number): Holds {
  using taken = new DisposableStack();
  const holds = sources.map(({ replica }) => {
    const version = Math.min(wanted, replica.closedVersion);
    const holder = { kind: "copy", owner: "split or merge" } as const;
    const hold = replica.hold(holder, { version, readsChanges: true });
    return taken.adopt(hold, () => hold.release());
  });
  const kept = taken.move();
  return {
    isEnded: () => holds.some(({ isEnded }) => isEnded),
    [Symbol.dispose]: () => kept.dispose(),
  };
}

/** Returns the places of all targets; undefined if one has none. */
function placesOf(targets: CopyConfig["targets"]): readonly CopyPlace[] | undefined {
  const places = targets.flatMap(({ replica }) => replica.lifecycle.place ?? []);
  return places.length === targets.length ? places : undefined;
}

/** Returns the round that some target is in. None begins before all have ended the one before. */
function spanOf(places: readonly CopyPlace[]): Omit<CopyPlace, "start"> {
  return {
    after: Math.min(...places.map(({ after }) => after)),
    through: Math.max(...places.map(({ through }) => through)),
  };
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
  for (const { key, kind, entry = key } of changes) record.add(entry, kind);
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
  const partNumber = entry.key.slice(changeTreeKey(0).length);
  const record = new ChangeRecordBuilder((key, version, bytes) =>
    parts.push([last, { ...entry, key: key + partNumber, version, value: bytes.slice() }])
  );
  for (const { version, writer, changes } of decodeChangeRecord(entry.value)) {
    // An older program may have left the changes of other shards here.
    const byTarget = Map.groupBy(changes, ({ key }) => Math.max(0, targetOf(key)));
    for (const [target, some] of byTarget) {
      if (target !== last || byTarget.size > 1) record.flush();
      if (byTarget.size > 1) record.discard();
      last = target;
      record.begin(version, { writer, changeCount: some.length });
      for (const { key, kind, entry = key } of some) record.add(entry, kind);
    }
    if (byTarget.size > 1) record.flush();
  }
  record.flush();
  return parts;
}

/** Returns the horizons of a tree with the keys of others: no key's lies below what it had. */
export function joinedHorizons(all: readonly Horizons[]): Horizons {
  const largest = (versionOf: (horizons: Horizons) => number) => Math.max(...all.map(versionOf));
  const rankOf = (rule: RetentionRule): number => isDeclared(rule) ? 2 : rule.isDerived ? 1 : 0;
  const byPrefix = new Map<string, RetentionRule>();
  for (const rule of all.flatMap(({ rules }) => rules)) {
    // If the sources differ, a rule stays rather than goes.
    const known = byPrefix.get(rule.prefix);
    if (known === undefined || rankOf(rule) > rankOf(known)) byPrefix.set(rule.prefix, rule);
  }
  const joined = [...byPrefix.values()].sort((left, right) => left.prefix < right.prefix ? -1 : 1);
  const keysOf = Map.groupBy(
    decidingKeys(all.map(({ rules }) => rules)),
    (key) => ruleOf({ rules: joined }, key),
  );
  const rules = joined.map((rule): RetentionRule => {
    const over = (versionOf: (horizons: Horizons, key: string) => number): number =>
      largest((horizons) =>
        Math.max(0, ...keysOf.get(rule)?.map((key) => versionOf(horizons, key)) ?? [])
      );
    const countedFrom = over((horizons, key) => countStart(rule, horizons, key));
    return { ...rule, version: over(ruleHorizonOf), countedFrom };
  });
  const floors = joinedFloors(all.map(({ floors }) => floors));
  const catalog = joinedCatalog(all.map(({ catalog }) => catalog));
  return {
    ...(catalog && { catalog }),
    userVersion: largest(({ userVersion }) => userVersion),
    expiryVersion: largest(({ expiryVersion }) => expiryVersion),
    changeVersion: largest(({ changeVersion }) => changeVersion),
    requestVersion: largest(({ requestVersion }) => requestVersion),
    rules,
    ...floors && { floors },
  };
}
