/**
 * The oracle: the leader of the meta group gives the versions of all shards, if there are several.
 *
 * So all commits have one order, which agrees with real time: a version lies above those of all commits that
 * were answered before it was asked for.
 *
 * ```
 * versions   u64 above which | varint count | optional: varint node id, varint term   answer: u64 first version
 * ```
 *
 * A version is a time in microseconds, strictly rising. The next leader must begin above all that this one has
 * given. So this one gives only versions of a **window**, whose end is committed in the log of the meta group.
 * While versions are asked for, a timer renews the window in time.
 * On slow disks and distant voters the window is extended, or it would end before it is committed.
 *
 * Keys expire by versions, so the next leader waits until the time has passed the window. A leader that steps down
 * gives up the unused part: its handover note (`consensus/group/succession.ts`) names its last version.
 *
 * Versions must be drawn after their command has arrived, so only callers of the same turn share a request. Requests are
 * pipelined. Each carries the node's endorsement, which among three voters replaces the lease at any distance.
 *
 * Invariants:
 *
 *  1. No version is given twice, and each is above all that were given before, under any leader.
 *  2. A version is given under a lease, or after a quorum has confirmed the leader since the request was sent.
 *  3. A change of the leader does not move versions ahead of the time.
 *  4. A node that learns of a version moves its time to at most a window behind it, so keys expire after a jump.
 *
 * Source: the timestamp oracles of Percolator (Peng and Dabek, 2010) and of TiKV's placement driver.
 *
 * @module
 */
import { ConsensusError, type Endorsement } from "../../consensus/mod.ts";
import {
  buggify,
  ByteReader,
  ByteWriter,
  type Clock,
  invariant,
  PeriodicTask,
  type RunResult,
} from "../../storage/env/mod.ts";
import { takeoverDelayMs, type VersionTime } from "../../storage/mod.ts";
import { untilDeadline } from "../shard/model/deadline_timers.ts";
import { checkDeadline, noLeader, unanswered } from "../shard/model/failures.ts";
import { givenWindowMicros, type VersionGiver } from "../shard/replica/given_versions.ts";
import { readEndorsement, writeEndorsement } from "../shard/rpc/endorsement_codec.ts";
import type { CallKind, GroupCalls, GroupView } from "../shard/rpc/group_calls.ts";

/** Dependencies of an {@linkcode Oracle}. */
export interface OracleConfig {
  readonly clock: Clock;
  /** The time of the cluster. */
  readonly time: VersionTime;
  /** Returns the newest version in the trees of this node; 0 without one. */
  newestVersion(): number;
}

/** The meta group, as an oracle uses it. */
export interface OracleGroup {
  /** The meta group. */
  readonly group: GroupView & {
    readonly term: number;
    /** Sync latency that a commit waits for; 0 by default. */
    readonly commitSyncMs?: number;
    /** The previous leader's handover note, once it has arrived. */
    readonly inheritedNote?: number;
    useHandoverSource(source: (term: number) => number | undefined): void;
    holdsLease(): boolean;
    confirmRead(
      options: { readonly deadlineMs: number; readonly endorsement?: Endorsement },
    ): Promise<void>;
    endorse(): Endorsement | undefined;
  };
  readonly calls: Pick<GroupCalls, "handle" | "atLeaderOnce" | "retry">;
  /** The end of the last window that is committed. */
  windowEnd(): number;
  /** Commits the end of a window. @throws {ConsensusError} */
  commitWindow(end: number, options: { readonly deadlineMs: number }): Promise<unknown>;
}

interface VersionQuestion {
  readonly count: number;
  readonly above: number;
  readonly endorsement?: Endorsement;
}

/** The state in which a leader found the oracle. */
interface Inheritance {
  readonly term: number;
  /** On the monotonic clock. */
  readonly atMs: number;
  readonly windowMsMax: number;
  /** Largest version that earlier leaders may have given. A handover note lowers it. */
  reserved: number;
}

/** Askers that share a question. */
interface Gathering {
  count: number;
  above: number;
  readonly askers: {
    readonly offset: number;
    resolve(version: number): void;
    reject(error: unknown): void;
  }[];
}

const versionsKind: CallKind<VersionQuestion, number> = {
  name: "versions",
  question: {
    encode({ count, above, endorsement }) {
      const out = new ByteWriter(32);
      out.u64(above);
      out.varint(count);
      if (endorsement !== undefined) writeEndorsement(out, endorsement);
      return out.view();
    },
    decode(bytes) {
      const reader = new ByteReader(bytes);
      const above = reader.u64();
      const count = reader.varint();
      return {
        above,
        count,
        endorsement: reader.remaining > 0 ? readEndorsement(reader) : undefined,
      };
    },
  },
  answer: {
    encode(version) {
      const out = new ByteWriter(8);
      out.u64(version);
      return out.view();
    },
    decode: (bytes) => new ByteReader(bytes).u64(),
  },
};

const renewMs = 100;
/** Versions that a window has room for while they are ahead of the time: enough until it is renewed. */
const roomCountMin = 10_000;
/** Time for which the window is renewed after the last question. */
const wantedMs = 2_000;
const askMsMax = 1_000;
/** A window must outlast its own commit and that of the next one, each of which may take two syncs. */
const syncsPerWindow = 4;
const extensionMsMax = 10_000;
/** Bound of the extension for distance. */
const distanceExtensionMsMax = givenWindowMicros / 1_000;
/** A new leader that waits looks for a handover note this often. */
const takeoverCheckMs = 5;
const inFlightCountMax = 64;
/** Each so many requests in flight delay the next by a millisecond, so that a burst does not reach the bound. */
const inFlightCountPerMs = 8;

/** Gives versions, on the leader of the meta group, and asks for them on all other nodes. */
export class Oracle implements VersionGiver {
  readonly #config: OracleConfig;
  /** Undefined until the meta group is open. */
  #meta: OracleGroup | undefined;
  #known = 0;
  /** The last version given here, and the term in which it was. */
  #last = 0;
  #term = 0;
  #inheritance: Inheritance | undefined;
  /** Shared by the requests that wait for a takeover, so that they keep their order. */
  #pausing: Promise<void> | undefined;
  #committing: Promise<unknown> | undefined;
  #next: Gathering | undefined;
  #isSendScheduled = false;
  #inFlightCount = 0;
  /** Durations of the last two commits of a window. */
  #commitsMs = [0, 0];
  #wantedAtMs = -Infinity;
  readonly #task: PeriodicTask;
  #counts = { givenCount: 0, askedCount: 0, windowCount: 0 };

  constructor(config: OracleConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: renewMs,
      run: () => this.#renew(),
    });
  }

  /** Begins to give versions, and to ask for them. */
  start(meta: OracleGroup): void {
    this.#meta = meta;
    const { calls, group } = meta;
    group.useHandoverSource((term) => this.#handoverNote(term));
    calls.handle(
      versionsKind,
      group,
      (question, { deadlineMs }) => this.#give(meta, question, deadlineMs),
    );
  }

  get known(): number {
    return Math.max(this.#known, this.#config.newestVersion());
  }

  /** Records a version that was given, here or on another node. */
  heard(version: number): void {
    if (version <= this.#known) return;
    this.#known = version;
    // A standby adopts its primary's versions. If the time stayed behind, nothing would expire until it caught up.
    const { time } = this.#config;
    const reached = version - givenWindowMicros;
    if (reached > time.wallMicros()) time.reached?.(reached);
  }

  /** Questions answered here and asked elsewhere, and windows committed. They only rise. */
  get counts(): Readonly<{ givenCount: number; askedCount: number; windowCount: number }> {
    return this.#counts;
  }

  /** The node that gives the versions, if it is known and is another one. */
  get remoteId(): number | undefined {
    const group = this.#meta?.group;
    return group?.isLeader === false ? group.leaderId : undefined;
  }

  /** Returns this node's endorsement of the oracle, for a request that is about to leave. */
  endorse(): Endorsement | undefined {
    return this.#meta?.group.endorse();
  }

  /** Gives one version for a request of another node. @throws {ConsensusError} @throws {ShardError} */
  giveOne(endorsement: Endorsement | undefined, deadlineMs: number): Promise<number> {
    if (this.#meta === undefined) return Promise.reject(noLeader());
    return this.#give(this.#meta, { count: 1, above: 0, endorsement }, deadlineMs);
  }

  stop(): void {
    this.#task.stop();
  }

  draw(
    count: number,
    { above = 0, deadlineMs }: { readonly above?: number; readonly deadlineMs?: number } = {},
  ): number | Promise<number> {
    const meta = this.#meta;
    if (meta === undefined) return Promise.reject(noLeader());
    const question = { count, above };
    // Overtaking a request that is about to leave would make its versions useless.
    const isHere = meta.group.isLeader && this.#next === undefined && meta.group.holdsLease() &&
      !buggify("oracle_asked");
    const base = isHere ? this.#take(meta, question) : undefined;
    if (base !== undefined) {
      this.heard(base + count - 1);
      return base;
    }
    const ask = () => this.#ask(meta, question);
    if (deadlineMs === undefined) return ask();
    const { clock } = this.#config;
    const allowedMs = deadlineMs - clock.monotonicMs();
    // A shared request has a time limit of its own, and may wait for earlier ones.
    const drawing = meta.calls.retry(ask, { deadlineMs, effect: "read" });
    return untilDeadline(drawing, { clock, deadlineMs, failure: () => unanswered(allowedMs) });
  }

  /** Answers a question on the leader. */
  async #give(meta: OracleGroup, question: VersionQuestion, deadlineMs: number): Promise<number> {
    const { group } = meta;
    const { endorsement } = question;
    for (;;) {
      if (!group.isLeader) {
        throw new ConsensusError("not_leader", "Cannot give versions: another node leads");
      }
      // Taken before the confirmation, versions follow the order in which the requests arrive.
      const base = this.#take(meta, question);
      if (base !== undefined) {
        if (!group.holdsLease()) await group.confirmRead({ deadlineMs, endorsement });
        this.heard(base + question.count - 1);
        return base;
      }
      const { clock } = this.#config;
      if (this.#term === group.term) await this.#commitWindow(meta, question);
      else {
        this.#pausing ??= clock.sleep(takeoverCheckMs).finally(() => this.#pausing = undefined);
        await this.#pausing;
      }
      checkDeadline(clock.monotonicMs(), deadlineMs);
    }
  }

  /** Takes versions from the window; undefined if it has no room for them, or is not usable yet. This node leads. */
  #take(meta: OracleGroup, { count, above }: VersionQuestion): number | undefined {
    this.#wantedAtMs = this.#config.clock.monotonicMs();
    this.#task.start();
    if (this.#term !== meta.group.term && !this.#takeOver(meta)) return undefined;
    const base = this.#nextAbove(above);
    if (base + count - 1 > meta.windowEnd()) return undefined;
    this.#last = base + count - 1;
    invariant(Number.isSafeInteger(this.#last), () => `Versions end: ${this.#last}`);
    this.#counts.givenCount++;
    return base;
  }

  /** Begins to give versions in this term, unless the time has yet to pass those of earlier leaders. */
  #takeOver(meta: OracleGroup): boolean {
    const { clock, time, newestVersion } = this.#config;
    const { term, atMs, windowMsMax, reserved } = this.#inherit(meta);
    const elapsedMs = clock.monotonicMs() - atMs;
    if (takeoverDelayMs(time, { reserved, windowMsMax, elapsedMs }) > 0) return false;
    this.#term = term;
    this.#last = Math.max(this.#last, reserved, newestVersion());
    return true;
  }

  /** Returns what earlier leaders have left. A leader calls it before it commits a window of its own. */
  #inherit(meta: OracleGroup): Inheritance {
    const { clock, time, newestVersion } = this.#config;
    const { term, inheritedNote = Infinity } = meta.group;
    if (this.#inheritance?.term !== term) {
      // Whoever led before has given nothing above its windows.
      const reserved = meta.windowEnd();
      const reached = Math.max(time.wallMicros(), newestVersion() - givenWindowMicros);
      const usualMs = givenWindowMicros / 1_000;
      const aheadMs = (reserved - reached) / 1_000;
      const windowMsMax = aheadMs <= usualMs + extensionMsMax
        ? Math.max(usualMs, aheadMs)
        : usualMs;
      this.#inheritance = { term, atMs: clock.monotonicMs(), windowMsMax, reserved };
    }
    this.#inheritance.reserved = Math.min(this.#inheritance.reserved, inheritedNote);
    return this.#inheritance;
  }

  /** Returns the largest version that may have been given up to the end of a term; undefined if none was asked for. */
  #handoverNote(term: number): number | undefined {
    if (this.#term === term) return this.#last;
    return this.#inheritance?.term === term ? this.#inheritance.reserved : undefined;
  }

  #nextAbove(above: number): number {
    return Math.max(this.#config.time.wallMicros(), this.#last + 1, above + 1);
  }

  /** Commits a window with room for a question. Those who wait for one share it. */
  async #commitWindow(meta: OracleGroup, { count, above }: VersionQuestion): Promise<void> {
    const needed = this.#nextAbove(above) + count;
    // Counted from the last version, the windows of leaders that follow each other quickly would add up.
    const usualEnd = this.#config.time.wallMicros() + count + givenWindowMicros;
    const end = buggify("oracle_window_short")
      ? needed + 1
      : Math.max(needed + roomCountMin, usualEnd + this.#extensionMicros(meta));
    const { clock } = this.#config;
    const startMs = clock.monotonicMs();
    const deadlineMs = startMs + askMsMax;
    this.#committing ??= meta.commitWindow(end, { deadlineMs }).finally(() => {
      this.#committing = undefined;
      this.#commitsMs = [this.#commitsMs[1], clock.monotonicMs() - startMs];
      this.#counts.windowCount++;
    });
    await this.#committing;
  }

  /** Renews the window while versions are asked for. */
  #renew(): RunResult {
    const { clock } = this.#config;
    const meta = this.#meta;
    if (meta === undefined) return "idle";
    const extension = this.#extensionMicros(meta);
    const isWanted = clock.monotonicMs() - this.#wantedAtMs <= wantedMs + extension / 1_000;
    if (!meta.group.isLeader || !isWanted) return "idle";
    this.#inherit(meta);
    if (meta.windowEnd() - this.#nextAbove(0) > givenWindowMicros / 2 + extension) return;
    // If that fails, the next question waits for another window.
    this.#commitWindow(meta, { count: 1, above: 0 }).catch(() => {});
  }

  #ask(meta: OracleGroup, { count, above }: VersionQuestion): Promise<number> {
    const { promise, resolve, reject } = Promise.withResolvers<number>();
    const next = this.#next ??= { count: 0, above: 0, askers: [] };
    next.askers.push({ offset: next.count, resolve, reject });
    next.count += count;
    next.above = Math.max(next.above, above);
    this.#scheduleSend(meta);
    return promise;
  }

  /** Sends the gathered request once the other callers of this turn have joined it. */
  #scheduleSend(meta: OracleGroup): void {
    const count = this.#inFlightCount;
    if (this.#next === undefined || this.#isSendScheduled || count >= inFlightCountMax) return;
    this.#isSendScheduled = true;
    const { clock } = this.#config;
    const send = () => void this.#send(meta);
    if (count === 0) queueMicrotask(send);
    else if (count < inFlightCountPerMs) clock.defer(send);
    else clock.setTimer(Math.floor(count / inFlightCountPerMs), send);
  }

  /** Never rejects. */
  async #send(meta: OracleGroup): Promise<void> {
    const { calls, group } = meta;
    invariant(this.#next !== undefined, "A request that is scheduled has callers");
    const { count, above, askers } = this.#next;
    this.#next = undefined;
    this.#isSendScheduled = false;
    this.#inFlightCount++;
    this.#counts.askedCount++;
    const deadlineMs = this.#config.clock.monotonicMs() + askMsMax;
    const options = { deadlineMs, effect: "read" } as const;
    try {
      const base = await calls.retry(() => {
        const question = { count, above, endorsement: group.endorse() };
        return calls.atLeaderOnce({ kind: versionsKind, group, question }, options);
      }, options);
      this.heard(base + count - 1);
      for (const { offset, resolve } of askers) resolve(base + offset);
    } catch (error) {
      for (const { reject } of askers) reject(error);
    }
    this.#inFlightCount--;
    this.#scheduleSend(meta);
  }

  /** Returns the extension of a window; 0 while the usual one leaves enough time for its renewal. */
  #extensionMicros({ group: { commitSyncMs = 0 } }: OracleGroup): number {
    const diskMs = Math.min(extensionMsMax, syncsPerWindow * commitSyncMs - renewMs);
    // A single slow commit may have been a pause.
    const distanceMs = Math.min(distanceExtensionMsMax, 2 * Math.min(...this.#commitsMs) - renewMs);
    return 1_000 * Math.round(Math.max(0, diskMs, distanceMs));
  }
}
