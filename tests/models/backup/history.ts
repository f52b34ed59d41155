/**
 * A randomized model of backup and recovery (`server/backup/`), with the real segment names and
 * chain selection. Jobs may be killed, delayed or duplicated between any two steps. Each history
 * ends with a restore to every version. `main.ts 20000` runs more histories, and `main.ts mistakes
 * 3000` shows which one detects each mutant.
 *
 * Properties:
 * - Every restore and standby step yields the true state at its version, even with stale listings.
 * - Everything from the first full backup to the position is restorable, except declared gaps and
 *   expired data. So is everything that `keep` has copied.
 * - A pending log is restorable immediately and yields its writer's history, whatever clones do.
 * - VACUUM passes the position only after a declared gap or before a leader knows of the archive.
 * - No timeline is abandoned needlessly, and log shipping always catches up.
 *
 * Assumed: Raft; a listing right after a claim is fresh; nothing happens between checking the log
 * and the next put; a corrupt object is equivalent to a missing one; no clone's segment ends in the
 * same microsecond as a gap. TTLs and encryption are omitted.
 *
 * The model shows that these rules are needed:
 * - Every process claims and compares again. Rolled-back disks would otherwise mix two histories.
 * - Only an accepted claim counts, or a process mistakes one from before its restart for its own.
 * - A process advances no horizon before it knows the archive state, or VACUUM passes the position.
 * - The position never decreases, even in a new timeline, because VACUUM may have reached it.
 * - After a long pause the archiver checks the log, since a clone may have taken over the timeline.
 *   It checks from its own last segment, or it would miss what others wrote into a gap.
 * - After a full restart, older claims count only once a segment is uploaded. Otherwise a clone's
 *   second archiver mistakes the original's segment for its own.
 * - A full backup counts only once a later segment exists, or a clone's ends up in the original's
 *   timeline.
 * - A pin ended by a Raft snapshot is not a gap, or every snapshot would cost a full backup.
 *
 * @module
 */
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { Segment } from "../../../storage/archive/segment.ts";
import { Cluster, type Member, type Write } from "./cluster.ts";
import * as jobs from "./jobs.ts";
import { type PendingLog, recover } from "./pending.ts";
import { type Content, folderOf, listPieces, readPiece, restore } from "./repository.ts";
import { Store } from "./store.ts";

interface Past {
  truth: readonly Write[];
  readonly promises: jobs.Promises;
}

/** A job, and the process that runs it. */
interface Running {
  readonly member: Member;
  readonly life: number;
  readonly kind: (setting: jobs.Setting, member: Member) => jobs.Job;
  readonly job: jobs.Job;
}

/** A cluster with its jobs. */
interface Side {
  readonly cluster: Cluster;
  readonly setting: jobs.Setting;
  running: Running[];
}

const kinds = [
  jobs.ship,
  jobs.ship,
  jobs.backUpFull,
  jobs.backUpFull,
  jobs.backUpNewer,
  jobs.gather,
  jobs.verify,
  jobs.expire,
  jobs.keep,
  jobs.standBy,
];
const jobCountMax = 8;
const calmStepsMax = 5_000;

/** Counts of what was checked. */
export const counts = { restored: 0, refused: 0, promised: 0, pasts: 0, twins: 0, pending: 0 };

/** Runs the history of a seed. Returns what is wrong with it, if anything. */
export function whyWrong(seed: number): string | undefined {
  try {
    return new History(seed).run();
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

class History {
  readonly #random: SeededRandom;
  readonly #store: Store<Content>;
  readonly #pasts: Past[] = [];
  readonly #sides: Side[] = [];
  readonly #makers = new Map<string, number>();
  readonly #pendingLogs: PendingLog[] = [];
  #now = 0;
  #idCount = 0;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#store = new Store(random);
    this.#store.isLying = this.#oneIn(3);
    this.#begin(new Cluster(random, { shardCount: 1 + random.below(3) }));
  }

  run(): string | undefined {
    const [side] = this.#sides;
    const { cluster, setting } = side;
    const random = this.#random;
    for (let step = this.#oneIn(2) ? 0 : random.below(30); step > 0; step--) cluster.step();
    this.#start(side, jobs.ship);
    let image = cluster.image();
    const willSetBack = this.#oneIn(4);
    const willLetGo = this.#oneIn(3);
    const willClone = !willSetBack && this.#oneIn(3);
    const clusterShare = 15 + random.below(40);
    for (let step = 100 + random.below(600); step > 0; step--) {
      this.#now++;
      const luck = random.below(1_000);
      const [, twin] = this.#sides;
      if (twin !== undefined && this.#oneIn(3)) this.#work(twin, 30);
      else if (luck < 970) this.#work(side, clusterShare);
      else if (luck < 980 && willLetGo) run(jobs.letGo(setting, this.#member(cluster)));
      else if (luck < 985) {
        if (willSetBack && this.#oneIn(2)) cluster.setBack(image);
        else if (willSetBack) image = cluster.image();
        else if (this.#oneIn(3)) cluster.restartAll();
      } else if (luck < 995 && willClone && twin === undefined && cluster.archive !== undefined) {
        this.#clone(side);
      }
      if (step % 25 === 0 && this.#pasts.length > 0) {
        const past = random.below(this.#pasts.length);
        const pieces = listPieces(this.#store, folderOf(past));
        const wrong = this.#judge(past, pieces, { to: 1 + random.below(cluster.clock + 1) });
        if (wrong !== undefined) return `in the middle, ${wrong}`;
      }
    }
    return this.#end(side) ?? this.#judgeAll(cluster.clock) ?? this.#judgePending();
  }

  /** A pending log gives the history of its own cluster: to a restore, and to a standby at any position. */
  #judgePending(): string | undefined {
    for (const log of this.#pendingLogs) {
      const timeline = listPieces(this.#store, folderOf(log.past), { isFresh: true });
      for (const { to } of log.pieces.keys()) {
        for (const from of [0, ...timeline.map((piece) => piece.to).filter((end) => end < to)]) {
          const state = recover(this.#store, log, { from, to });
          if (state === undefined) continue;
          counts.pending++;
          const wrong = difference(log.truth, state, to);
          if (wrong !== undefined) return `pending log, from ${from}, ${wrong}`;
        }
      }
    }
    return undefined;
  }

  /** All is quiet: the log must come to its end. */
  #end(side: Side): string | undefined {
    const { cluster } = side;
    side.running = [];
    const newest = Math.max(0, ...cluster.truth.map(({ version }) => version));
    let last: Running | undefined;
    for (let step = 0; step < calmStepsMax; step++) {
      this.#now++;
      cluster.calm();
      for (const twin of this.#sides.slice(1)) this.#work(twin, 30);
      if (last === undefined || last.job.next().done) {
        last = this.#start(side, jobs.ship);
      }
      const { archive } = cluster;
      this.#learnPromises({ cluster });
      if (archive?.isCompared === true && archive.position >= newest) return undefined;
    }
    return `the log ends at ${cluster.archive?.position} for ever, and not at ${newest}`;
  }

  #judgeAll(clock: number): string | undefined {
    for (const [past, { promises }] of this.#pasts.entries()) {
      const pieces = listPieces(this.#store, folderOf(past), { isFresh: true });
      for (let to = 1; to <= clock; to++) {
        const isPromised = isPromisedBy(promises, to);
        const wrong = this.#judge(past, pieces, { to, isPromised });
        if (wrong !== undefined) return `past ${past}, ${wrong}`;
      }
      const isBroken = (piece: Segment) =>
        piece.to > promises.from && readPiece(this.#store, piece) === undefined;
      if (!this.#store.isLying && pieces.some(isBroken)) return "a backup is listed, and not whole";
      for (const to of promises.kept) {
        const kept = listPieces(this.#store, `${folderOf(past)}kept/${to}/`, { isFresh: true });
        const wrong = this.#judge(past, kept, { to, isPromised: true });
        if (wrong !== undefined) return `kept, ${wrong}`;
      }
    }
    return undefined;
  }

  #judge(
    past: number,
    pieces: readonly Segment[],
    { to, isPromised = false }: { readonly to: number; readonly isPromised?: boolean },
  ): string | undefined {
    const found = restore(this.#store, pieces, to);
    if (isPromised) counts.promised++;
    if (typeof found === "number") {
      counts.refused++;
      return isPromised ? `version ${to} was promised, and ends at ${found}` : undefined;
    }
    counts.restored++;
    return difference(this.#pasts[past].truth, found, to);
  }

  #begin(cluster: Cluster): Side {
    const random = this.#random;
    const side: Side = {
      cluster,
      running: [],
      setting: {
        cluster,
        store: this.#store,
        random,
        promisesOf: (past) => this.#pasts[past].promises,
        newPast: () => this.#newPast(cluster),
        showStandby: (past, at, state) => {
          const wrong = difference(this.#pasts[past].truth, state, at);
          if (wrong !== undefined) throw new Error(`standby, ${wrong}`);
        },
        shipping: (past) => this.#pasts[past].truth = cluster.truth,
        makers: this.#makers,
        pendingLogs: this.#pendingLogs,
        pendingWritten: (log, to) => {
          const isPromised = !side.setting.mayDiffer() &&
            isPromisedBy(this.#pasts[log.past].promises, log.base);
          if (isPromised && recover(this.#store, log, { from: 0, to }) === undefined) {
            throw new Error(`version ${to} of a pending log cannot be restored`);
          }
        },
        newId: () => ++this.#idCount,
        now: () => this.#now,
        mayDiffer: () => cluster.isSetBack || this.#sides.length > 1 || cluster.passedTo > 0,
      },
    };
    this.#sides.push(side);
    return side;
  }

  #newPast({ truth }: Cluster): number {
    counts.pasts++;
    const promises = {
      archivedTo: 0,
      gaps: new Set<number>(),
      fulls: new Set<number>(),
      kept: new Set<number>(),
      from: 0,
    };
    return this.#pasts.push({ truth, promises }) - 1;
  }

  /** Starts another cluster on copies of the disks, perhaps while the first one starts anew too. */
  #clone({ cluster }: Side): void {
    const { shardCount } = cluster;
    const twin = new Cluster(this.#random, { shardCount });
    if (this.#oneIn(2)) cluster.restartAll();
    twin.cloneFrom(cluster);
    const side = this.#begin(twin);
    this.#start(side, jobs.ship);
    counts.twins++;
  }

  /** Does one thing in a cluster, or one step of a job. */
  #work(side: Side, clusterShare: number): void {
    const { cluster } = side;
    const luck = this.#random.below(100);
    side.running = side.running.filter(({ member, life }) => member.life === life);
    if (luck < clusterShare) cluster.step();
    else if (luck < 92 || side.running.length === 0) {
      if (side.running.length === 0) this.#start(side, jobs.ship);
      const next = side.running[this.#random.below(side.running.length)];
      if (next.job.next().done) side.running = side.running.filter((other) => other !== next);
    } else if (luck < 97 && side.running.length < jobCountMax) {
      this.#start(side, kinds[this.#random.below(kinds.length)]);
    } else if (luck >= 98) side.running.splice(this.#random.below(side.running.length), 1);
    this.#learnPromises(side);
  }

  #start(side: Side, kind: Running["kind"]): Running {
    const { cluster, setting } = side;
    const { archive } = cluster;
    // Most jobs do something on the archiver only.
    const isThere = kind !== jobs.ship && archive !== undefined && !this.#oneIn(4);
    const member = isThere ? cluster.members[archive.archiverId] : this.#member(cluster);
    // A process has one archiver at a time.
    const isReplaced = (other: Running) => other.member === member && other.kind === jobs.ship;
    if (kind === jobs.ship) side.running = side.running.filter((other) => !isReplaced(other));
    const started = { member, life: member.life, kind, job: kind(setting, member) };
    side.running.push(started);
    return started;
  }

  #member({ members }: Cluster): Member {
    return members[this.#random.below(members.length)];
  }

  /** Until somebody ships again, the archive tells of what was. */
  #learnPromises({ cluster }: Pick<Side, "cluster">): void {
    const { archive } = cluster;
    if (archive === undefined) return;
    const past = this.#pasts[archive.past];
    if (!archive.isCompared || past.truth !== cluster.truth) return;
    past.promises.archivedTo = Math.max(past.promises.archivedTo, archive.position);
  }

  #oneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }
}

function run(job: jobs.Job): void {
  while (job.next().done !== true);
}

/** Compares a state with what was committed up to a version. */
function difference(
  truth: readonly Write[],
  found: ReadonlyMap<number, Write>,
  to: number,
): string | undefined {
  const newest = new Map<number, Write>();
  for (const write of truth) {
    if (write.version > to || (newest.get(write.key)?.version ?? 0) > write.version) continue;
    newest.set(write.key, write);
  }
  const have = textOf(found);
  const want = textOf(newest);
  return have === want ? undefined : `version ${to} is wrong: ${have}; want ${want}`;
}

function textOf(state: ReadonlyMap<number, Write>): string {
  return [...state.values()].filter(({ value }) => value !== undefined)
    .map(({ key, version, value }) => `${key}=${value}@${version}`).sort().join(" ");
}

/** Tells whether the operator may count on a moment. */
function isPromisedBy({ archivedTo, gaps, fulls, from }: jobs.Promises, to: number): boolean {
  if (to < from || to > archivedTo) return false;
  for (let version = to; version > 0; version--) {
    if (fulls.has(version)) return true;
    if (gaps.has(version)) return false;
  }
  return true;
}
