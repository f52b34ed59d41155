/**
 * The changes of placed shards, for the watches of this node. No entry comes here by itself, so all watches lag, and
 * this reads for them in **rounds**:
 *
 * 1. Some node has applied a newer version (`neighbours.ts`), or a watch wants a sign of progress.
 * 2. A holder of each shard closes that version, and tells the events of the watched keys up to it, or a part.
 * 3. What all of them have told is put in order, and given to the watches.
 *
 * One round serves all watches that wait. Those far behind have rounds of their own, and hold nobody up. So do those
 * that take turns at a large commit.
 *
 * Invariant: a watch gets whole commits, and all of its keys up to its position: the least that any shard has told.
 *
 * @module
 */
import { type Clock, type Logger, Slices } from "../../storage/env/mod.ts";
import { dropsOf, ReadTask } from "../../storage/mod.ts";
import { pause } from "../shard/model/pause.ts";
import { watchRefusal } from "../shard/model/write_fence.ts";
import { ShardError } from "../shard/model/errors.ts";
import { ChangeKind } from "../shard/model/change_record.ts";
import type { KeyRange } from "../shard/api/database.ts";
import { ExpiryWalk } from "../shard/model/expiry_index.ts";
import { resharding, toShardError } from "../shard/model/failures.ts";
import { PeekingCommits, type VersionedChange } from "../shard/model/peeking_commits.ts";
import type { VersionGiver } from "../shard/replica/given_versions.ts";
import { type CatchUpRequest, commitsOf } from "../shard/watch/catch_up.ts";
import { CommitBudget } from "../shard/watch/commit_budget.ts";
import { ChangeEvents, isWithin, prefetchEvent, type SharedEvent } from "../shard/watch/event.ts";
import type { PulledWatches } from "../shard/watch/hub.ts";
import { type Watchers, WatchIndex } from "../shard/watch/key_index.ts";
import { Turns } from "../shard/watch/turns.ts";
import type { CallContext } from "../shard/reads/dispatcher.ts";
import type { HolderKind } from "./holder_calls.ts";
import type { PlacedShard } from "./placed_shard.ts";
import { reachHere } from "../shard/reads/calls.ts";
import type { RoutedShard } from "./routed_shard.ts";
import { hullOf } from "../shard/model/key_codec.ts";

/** Dependencies of {@linkcode PulledChanges}. */
export interface PulledChangesConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly oracle: VersionGiver;
  /** Returns the shards that may have keys of a range. */
  shardsOf(range: KeyRange): readonly Pick<PlacedShard, "ask" | "leaderId">[];
  /** Returns the newest version that any node is known to have applied. */
  newestVersion(): number;
  /** Called when a watch begins to wait, and none did for a while. */
  onWatched(): void;
  onFatal(error: unknown): void;
}

interface ChangesQuestion {
  readonly after: number;
  readonly through: number;
  /** Distinct ones. */
  readonly ranges: readonly KeyRange[];
  readonly withPrevious: boolean;
  readonly withConflicts?: boolean;
  readonly mayDeferPrevious?: true;
  /** The holder's share of a round. It ends its answer before a larger commit. Release 0.6.0 ignores this. */
  readonly shareBytes?: number;
}

interface Changes {
  readonly events: readonly SharedEvent[];
  /** All commits up to it were read. */
  readonly through: number;
  /** Set if the next commit has been left out: an estimate of its size. */
  readonly deferredBytes?: number;
}

interface Member {
  readonly request: CatchUpRequest;
  /** Nothing has happened to its keys between the position of its watch and this version. */
  position: number;
  /** Set while it waits for its turn at a large commit. */
  isPostponed?: boolean;
}

/** A sequence of rounds: for watches near the newest version, far behind it, or waiting for a turn. */
interface Lane {
  readonly name: "near" | "far" | "bulk";
  running?: Promise<void>;
  nap: AbortController;
}

/** Bytes of events after which a holder adds no further commit to its answer. */
const pieceSizeBytesMax = 524_288;
/** Time after which it does so too. */
const pieceMsMax = 100;
/** The shards of a round share this size. As much again is read of the commits that exceed their shares. */
const roundSizeBytesMax = 8_388_608;
const stepCount = 64;
/** More ranges are asked for as one that has them all. */
const rangeCountMax = 64;
/** Time between two rounds, and between two looks for watches that want a sign of progress. */
const roundMs = 10;
const lookMs = 100;
const roundMsMax = 5_000;
/** Time for which others go on telling news after the last watch has waited. */
const watchedMs = 5_000;
/** A watch that lacks more is far behind. */
const farMicros = 1_000_000;

/** Ends a nap. The usual reason would be made anew each time, with a stack. */
const woken = new Error("There is news");

/** Has a holder read the events of some keys. */
export const changesKind: HolderKind<ChangesQuestion, Changes> = {
  name: "changes",
  async answer(question, context) {
    const { shard, deadlineMs } = context;
    const { after, through, ranges } = question;
    await reachHere(shard, through, { deadlineMs });
    const refusal = watchRefusal(shard.replica.lifecycle);
    if (refusal !== undefined) throw refusal;
    const range = ranges.length === 1 ? ranges[0] : undefined;
    const options = { version: after, range, readsChanges: true };
    const hold = shard.replica.hold({ kind: "watch", owner: "another node" }, options);
    try {
      return await readChanges(question, context, () => hold.isEnded);
    } finally {
      hold.release();
    }
  },
};

/** Reads for all watches of a node whose shards are placed. */
export class PulledChanges implements PulledWatches {
  readonly #config: PulledChangesConfig;
  /** Those that wait for a round. */
  readonly #waiting = new Set<Member>();
  readonly #turns: Turns;
  readonly #stopping = new AbortController();
  readonly #lanes: Lane[] = [
    { name: "near", nap: new AbortController() },
    { name: "far", nap: new AbortController() },
  ];
  readonly #bulk: Lane = { name: "bulk", nap: new AbortController() };
  /** The end of the last round near the newest version. */
  #head = 0;
  #wantedAtMs = -Infinity;

  constructor(config: PulledChangesConfig) {
    this.#config = config;
    this.#turns = new Turns(config.clock);
  }

  /** True while somebody watches, and a little longer. */
  get isWatched(): boolean {
    return this.#waiting.size > 0 ||
      this.#config.clock.monotonicMs() - this.#wantedAtMs < watchedMs;
  }

  /** A watch that has got this far is not late. */
  get promptVersion(): number {
    return this.#config.newestVersion() - farMicros;
  }

  want(request: CatchUpRequest): void {
    const wasWatched = this.isWatched;
    this.#wantedAtMs = this.#config.clock.monotonicMs();
    this.#waiting.add({ request, position: request.after });
    if (!wasWatched) this.#config.onWatched();
    this.wake();
  }

  /** Looks whether a round is due. */
  wake(): void {
    if (this.#waiting.size === 0 || this.#stopping.signal.aborted) return;
    for (const lane of this.#lanes) {
      lane.nap.abort(woken);
      lane.running ??= this.#run(lane).catch(this.#config.onFatal);
    }
  }

  /** Stops. Resolves once no round is running. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    const lanes = [...this.#lanes, this.#bulk];
    for (const { nap } of lanes) nap.abort();
    await Promise.all(lanes.map(({ running }) => running));
  }

  async #run(lane: Lane): Promise<void> {
    const { clock } = this.#config;
    const { signal } = this.#stopping;
    // The caller may be inside the apply loop.
    await clock.yield();
    while (!signal.aborted) {
      for (const member of this.#waiting) {
        if (!member.request.isWanted()) this.#waiting.delete(member);
      }
      if (this.#waiting.size === 0) break;
      const newest = this.#config.newestVersion();
      let members: Member[] = [...this.#waiting].filter((member) =>
        this.#laneOf(member, newest) === lane.name
      );
      if (lane === this.#bulk) {
        if (members.length === 0) break;
        members = this.#turns.next(this.#reachable(members), ({ request }) => request);
      }
      const isDue = members.some(({ position, request }) =>
        position < newest || request.isProgressDue()
      );
      if (isDue) {
        const hasMore = await this.#round(members, lane);
        if (!hasMore) await pause(roundMs, { clock, signal });
        else await clock.yield();
      } else {
        lane.nap = new AbortController();
        await pause(lookMs, { clock, signal: lane.nap.signal });
      }
    }
    lane.running = undefined;
  }

  #laneOf({ position, isPostponed }: Member, newest: number): Lane["name"] {
    if (isPostponed === true) return "bulk";
    return position < Math.min(this.#head, newest) - farMicros ? "far" : "near";
  }

  /** Leaves out watches that need a shard without a leader, which would hold up all others. */
  #reachable(members: readonly Member[]): readonly Member[] {
    const { shardsOf } = this.#config;
    if (!shardsOf({}).some(isAway)) return members;
    return members.filter(({ request }) => !shardsOf(request.range).some(isAway));
  }

  /** Reads for some watches. Never rejects for what the world does. @returns `true` if there is more at once. */
  async #round(members: readonly Member[], lane: Lane): Promise<boolean> {
    const { clock, logger, newestVersion, oracle } = this.#config;
    for (const member of members) this.#waiting.delete(member);
    const deadlineMs = clock.monotonicMs() + roundMsMax;
    let hasMore = false;
    try {
      const wantsTime = members.some(({ request }) => request.isProgressDue());
      const through = wantsTime ? await oracle.draw(1) : newestVersion();
      if (lane.name === "near") this.#head = Math.max(this.#head, through);
      hasMore = await this.#read(members, { through, deadlineMs });
    } catch (error) {
      if (!(toShardError(error) instanceof ShardError)) throw error;
      logger.log("debug", "watches_wait", { reason: String(error) });
      await pause(lookMs, { clock, signal: this.#stopping.signal });
    }
    for (const member of members) {
      const { request, position: through } = member;
      if (through === Infinity || !request.isWanted()) continue;
      request.passed?.(through);
      if (member.isPostponed !== true && request.isProgressDue()) {
        request.take({ events: [], through, isNewest: false });
      } else this.#waiting.add(member);
    }
    this.#wantedAtMs = clock.monotonicMs();
    if (this.#lanes.some(({ running }) => running === undefined)) this.wake();
    if (members.some(({ isPostponed }) => isPostponed) && !this.#stopping.signal.aborted) {
      this.#bulk.running ??= this.#run(this.#bulk).catch(this.#config.onFatal);
    }
    return hasMore;
  }

  /** Gives watches their events. Those that are answered have the position `Infinity` afterwards. */
  async #read(
    all: readonly Member[],
    options: { readonly through: number; readonly deadlineMs: number },
  ): Promise<boolean> {
    const members = this.#reachable(all).filter(({ position }) => position < options.through);
    if (members.length === 0) return false;
    let changes: Changes;
    try {
      changes = await this.#pull(members, options);
    } catch (error) {
      const failure = toShardError(error);
      const isLasting = failure instanceof ShardError &&
        ["version_vacuumed", "storage_failed", "read_only"].includes(failure.code);
      if (!isLasting) throw error;
      if (members.length === 1) {
        if (members[0].request.isWanted()) members[0].request.fail(failure);
        members[0].position = Infinity;
        return false;
      }
      // It is about some of them only.
      const sorted = members.toSorted((left, right) => left.position - right.position);
      const older = await this.#read(sorted.splice(0, sorted.length >>> 1), options);
      return await this.#read(sorted, options) || older;
    }
    hand(members, changes);
    return changes.through < options.through;
  }

  async #pull(
    members: readonly Member[],
    { through, deadlineMs }: { readonly through: number; readonly deadlineMs: number },
  ): Promise<Changes> {
    const ranges = rangesOf(members.map(({ request }) => request.range));
    const after = members.reduce((least, { position }) => Math.min(least, position), Infinity);
    const withPrevious = members.some(({ request }) => request.withPrevious);
    const withConflicts = members.some(({ request }) => request.withConflicts);
    const question = {
      after,
      through,
      ranges,
      withPrevious,
      withConflicts,
      mayDeferPrevious: true as const,
    };
    // Many ranges have become one, which may have more shards than they.
    const isExact = this.#config.shardsOf({}).some(isAway);
    const asked = isExact ? members.map(({ request }) => request.range) : ranges;
    const wanted = new Set(asked.flatMap((range) => this.#config.shardsOf(range)));
    const shards = this.#config.shardsOf({}).filter((shard) => wanted.has(shard));
    const share = shards.length > 1 && { shareBytes: roundSizeBytesMax / shards.length };
    const parts = await Promise.all(
      shards.map((shard) => shard.ask(changesKind, { ...question, ...share }, { deadlineMs })),
    );
    await Promise.all(
      dueParts(parts).map(async (at) => {
        const { events, through: after } = parts[at];
        const rest = { ...question, after };
        const next = await shards[at].ask(changesKind, rest, { deadlineMs });
        parts[at] = { events: [...events, ...next.events], through: next.through };
      }),
    );
    const end = Math.min(...parts.map((part) => part.through));
    const rank = ({ kind }: SharedEvent) => kind === "expire" ? 0 : 1;
    // Every shard tells of a drop.
    const events = parts
      .flatMap((part, at) =>
        at === 0 ? part.events : part.events.filter(({ kind }) => kind !== "drop")
      )
      .filter(({ version }) => version <= end)
      .sort((left, right) => left.version - right.version || rank(left) - rank(right));
    return { events, through: end };
  }
}

/** Returns the places of the parts whose deferred commits come first. Parts of one commit are not separated. */
function dueParts(parts: readonly Changes[]): number[] {
  const due: number[] = [];
  let [sizeBytes, lastThrough] = [0, -1];
  for (
    const at of [...parts.keys()].sort((left, right) => parts[left].through - parts[right].through)
  ) {
    const { through, deferredBytes } = parts[at];
    if (
      through !== lastThrough && (deferredBytes === undefined || sizeBytes >= roundSizeBytesMax)
    ) break;
    if (deferredBytes !== undefined) due.push(at);
    sizeBytes += deferredBytes ?? 0;
    lastThrough = through;
  }
  return due;
}

function isAway({ leaderId }: Pick<PlacedShard, "leaderId">): boolean {
  return leaderId === undefined;
}

/** Gives each watch its events, or moves its position. */
function hand(members: readonly Member[], { events, through }: Changes): void {
  const index = new WatchIndex<Member>();
  if (events.length > 0) { for (const member of members) index.add(member.request.range, member); }
  const pieces = new Map<Member, SharedEvent[]>();
  const found: Watchers<Member>[] = [];
  const budget = new CommitBudget(events.length);
  /** They get their events in a later round. */
  const postponed = new Set<Member>();
  for (const event of events) {
    if (event.kind === "drop") index.findUnder(event.key, found);
    else index.find(event.key, found);
    const plain = event.previous === undefined && event.isPreviousDeferred !== true
      ? event
      : { ...event, previous: undefined, isPreviousDeferred: undefined };
    budget.accrue();
    let isOverBudget = false;
    for (const watchers of found) {
      for (const member of watchers) {
        if (event.version <= member.position) continue;
        if (event.kind === "conflict" && member.request.withConflicts !== true) continue;
        const { within } = member.request;
        if (within !== undefined && !isWithin(within, event.key, event.kind)) continue;
        const piece = pieces.getOrInsert(member, []);
        piece.push(member.request.withPrevious ? event : plain);
        if (!budget.admits(piece.length)) isOverBudget = true;
      }
    }
    if (!isOverBudget) continue;
    for (const member of budget.evict(pieces.keys(), (one) => pieces.get(one)?.length ?? 0)) {
      index.delete(member.request.range, member);
      pieces.delete(member);
      postponed.add(member);
      member.isPostponed = true;
      member.request.postponed?.();
    }
  }
  for (const member of members) {
    if (!postponed.has(member)) member.position = Math.max(member.position, through);
  }
  for (const [member, piece] of pieces) {
    member.position = Infinity;
    if (member.request.isWanted()) member.request.take({ events: piece, through, isNewest: false });
  }
}

/** Returns the distinct ones of some ranges, or one that has them all if they are many. */
function rangesOf(all: readonly KeyRange[]): readonly KeyRange[] {
  const ranges = new Map(all.map(({ start = "", end }) => [
    `${start.length} ${start}${end === undefined ? "" : `<${end}`}`,
    { start, end },
  ]));
  const distinct = [...ranges.values()];
  return distinct.length <= rangeCountMax ? distinct : [hullOf(distinct)];
}

/** Reads events on a holder. @param isEnded Tells whether the tree is no longer held. */
async function readChanges(
  { after, through, ranges, mayDeferPrevious, shareBytes = Infinity, ...wishes }: ChangesQuestion,
  { shard: { engine: store, replica, has }, clock }: CallContext<RoutedShard>,
  isEnded: () => boolean,
): Promise<Changes> {
  const index = new WatchIndex<KeyRange>();
  for (const range of ranges) index.add(range, range);
  const check = () => {
    if (isEnded()) throw resharding();
  };
  using task = new ReadTask({ slices: new Slices(clock), check });
  using expiries = new ExpiryWalk(store, { after, version: through }, task);
  const drops = dropsOf(replica.horizons);
  const endMs = clock.monotonicMs() + pieceMsMax;
  const events: SharedEvent[] = [];
  const found: Watchers<KeyRange>[] = [];
  let [count, sizeBytes] = [0, 0];
  const isWatched = ({ change }: Pick<VersionedChange, "change">) => {
    index.findFor(change, found);
    return found.length > 0;
  };
  const commits = new PeekingCommits(commitsOf(store, { after, through, expiries, drops }, task));
  for (const commit of commits) {
    if (commit === undefined) await task.pause();
    if (commit === undefined || commit.version <= after) continue;
    const { version, changes } = commit;
    const budget = mayDeferPrevious && new CommitBudget(changes.length);
    const [countBefore, bytesBefore] = [events.length, sizeBytes];
    for (const [slot, change] of changes.entries()) {
      if (++count % stepCount === 0) await task.pause();
      if (!isWatched({ change })) continue;
      // Not right after the last commit: the round ends where the first of its answers does.
      if (bytesBefore >= Math.min(pieceSizeBytesMax, shareBytes)) {
        return { events, through: version - 1 };
      }
      if (change.kind !== ChangeKind.drop && !has(change.key)) {
        const message = "Cannot watch: an older release has split the shard since that version";
        throw new ShardError("version_vacuumed", message);
      }
      const read = () => new ChangeEvents(change, { store, version, drops, budget }).of(wishes);
      const event = await task.lookup(read, {
        items: () => commits.upcoming(slot).filter(isWatched),
        read: (one) => prefetchEvent(one, { store, ...wishes }),
      });
      if (event === undefined) continue;
      events.push(event);
      sizeBytes += event.sizeBytes;
      if (sizeBytes - bytesBefore <= shareBytes) continue;
      const deferredBytes = (sizeBytes - bytesBefore) * changes.length / (slot + 1);
      return { events: events.slice(0, countBefore), through: version - 1, deferredBytes };
    }
    if (count >= stepCount && clock.monotonicMs() >= endMs) return { events, through: version };
  }
  return { events, through };
}
