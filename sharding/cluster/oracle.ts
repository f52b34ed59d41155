/**
 * The oracle: the leader of the meta group gives the versions of all shards, if there are several.
 *
 * So all commits have one order, which agrees with real time: a version lies above those of all commits that
 * were answered before it was asked for.
 *
 * ```
 * versions   u64 above which | varint count   answer: u64 first version
 * ```
 *
 * A version is a time in microseconds, strictly rising. The next leader must begin above all that this one has
 * given. So this one gives only versions of a **window**, whose end is committed in the log of the meta group.
 * While versions are asked for, a timer renews the window in time.
 * On slow disks the window is extended, or it would end before it is committed. The next leader waits for the
 * extension to pass, so that versions run no further ahead of the time than usual.
 *
 * A node has one question on its way. Whoever comes meanwhile shares the next one, because versions must be drawn
 * after their command has come.
 *
 * Invariants:
 *
 *  1. No version is given twice, and each is above all that were given before, under any leader.
 *  2. A version is given under a lease, or after a quorum has confirmed the leader since the question came.
 *
 * Source: the timestamp oracles of Percolator (Peng and Dabek, 2010) and of TiKV's placement driver.
 *
 * @module
 */
import {
  buggify,
  ByteReader,
  ByteWriter,
  type Clock,
  invariant,
  PeriodicTask,
  type RunResult,
} from "../../storage/env/mod.ts";
import { untilDeadline } from "../shard/model/deadline_timers.ts";
import { checkDeadline, noLeader, unanswered } from "../shard/model/failures.ts";
import { givenWindowMicros, type VersionGiver } from "../shard/replica/given_versions.ts";
import type { CallKind, GroupCalls, GroupView } from "../shard/rpc/group_calls.ts";

/** Dependencies of an {@linkcode Oracle}. */
export interface OracleConfig {
  readonly clock: Clock;
  /** The time of the cluster. */
  readonly time: Pick<Clock, "wallMicros">;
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
    holdsLease(): boolean;
    confirmRead(options: { readonly deadlineMs: number }): Promise<void>;
  };
  readonly calls: Pick<GroupCalls, "handle" | "atLeader" | "retry">;
  /** The end of the last window that is committed. */
  windowEnd(): number;
  /** Commits the end of a window. @throws {ConsensusError} */
  commitWindow(end: number, options: { readonly deadlineMs: number }): Promise<unknown>;
}

interface VersionQuestion {
  readonly count: number;
  readonly above: number;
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
    encode({ count, above }) {
      const out = new ByteWriter(16);
      out.u64(above);
      out.varint(count);
      return out.view();
    },
    decode(bytes) {
      const reader = new ByteReader(bytes);
      return { above: reader.u64(), count: reader.varint() };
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

/** Gives versions, on the leader of the meta group, and asks for them on all other nodes. */
export class Oracle implements VersionGiver {
  readonly #config: OracleConfig;
  /** Undefined until the meta group is open. */
  #meta: OracleGroup | undefined;
  #known = 0;
  /** The last version given here, and the term in which it was. */
  #last = 0;
  #term = 0;
  /** End of the previous leader's extension, on the monotonic clock. */
  #resumeAtMs = -Infinity;
  #committing: Promise<unknown> | undefined;
  #next: Gathering | undefined;
  #asking: Promise<void> | undefined;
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
    calls.handle(
      versionsKind,
      group,
      (question, { deadlineMs }) => this.#give(meta, question, deadlineMs),
    );
  }

  get known(): number {
    return Math.max(this.#known, this.#config.newestVersion());
  }

  /** Takes note of a version that another node knows to be given. */
  heard(version: number): void {
    this.#known = Math.max(this.#known, version);
  }

  /** Questions answered here and asked elsewhere, and windows committed. They only rise. */
  get counts(): Readonly<{ givenCount: number; askedCount: number; windowCount: number }> {
    return this.#counts;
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
    const isHere = meta.group.isLeader && meta.group.holdsLease() && !buggify("oracle_asked");
    const base = isHere ? this.#take(meta, question) : undefined;
    if (base !== undefined) return base;
    const ask = () => this.#ask(meta, question);
    if (deadlineMs === undefined) return ask();
    const { clock } = this.#config;
    const allowedMs = deadlineMs - clock.monotonicMs();
    // A shared request has a time limit of its own, and may wait for the previous one.
    const drawing = meta.calls.retry(ask, { deadlineMs, effect: "read" });
    return untilDeadline(drawing, { clock, deadlineMs, failure: () => unanswered(allowedMs) });
  }

  /** Answers a question on the leader. */
  async #give(meta: OracleGroup, question: VersionQuestion, deadlineMs: number): Promise<number> {
    const { group } = meta;
    for (;;) {
      if (!group.holdsLease()) await group.confirmRead({ deadlineMs });
      const base = this.#take(meta, question);
      if (base !== undefined) return base;
      const { clock } = this.#config;
      const waitMs = this.#resumeAtMs - clock.monotonicMs();
      if (waitMs > 0) await clock.sleep(Math.min(Math.ceil(waitMs), renewMs));
      else await this.#commitWindow(meta, question);
      checkDeadline(this.#config.clock.monotonicMs(), deadlineMs);
    }
  }

  /** Takes versions from the window; undefined if it has no room for them. This node leads. */
  #take(meta: OracleGroup, { count, above }: VersionQuestion): number | undefined {
    const { clock, newestVersion } = this.#config;
    const { term } = meta.group;
    if (this.#term !== term) {
      this.#term = term;
      // Whoever led before has given nothing above its windows.
      this.#last = Math.max(this.#last, meta.windowEnd(), newestVersion());
      const reached = Math.max(this.#config.time.wallMicros(), newestVersion());
      const aheadMs = Math.floor((meta.windowEnd() - givenWindowMicros - reached) / 1_000);
      // A larger lead comes from a wrong clock, which waiting does not correct.
      this.#resumeAtMs = clock.monotonicMs() + (aheadMs <= extensionMsMax ? aheadMs : 0);
    }
    this.#wantedAtMs = clock.monotonicMs();
    this.#task.start();
    if (this.#wantedAtMs < this.#resumeAtMs) return undefined;
    const base = this.#nextAbove(above);
    if (base + count - 1 > meta.windowEnd()) return undefined;
    this.#last = base + count - 1;
    invariant(Number.isSafeInteger(this.#last), () => `Versions end: ${this.#last}`);
    this.#known = Math.max(this.#known, this.#last);
    this.#counts.givenCount++;
    return base;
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
      : Math.max(needed + roomCountMin, usualEnd + extensionMicros(meta));
    const deadlineMs = this.#config.clock.monotonicMs() + askMsMax;
    this.#committing ??= meta.commitWindow(end, { deadlineMs }).finally(() => {
      this.#committing = undefined;
      this.#counts.windowCount++;
    });
    await this.#committing;
  }

  /** Renews the window while versions are asked for. */
  #renew(): RunResult {
    const { clock } = this.#config;
    const meta = this.#meta;
    if (meta === undefined) return "idle";
    const extension = extensionMicros(meta);
    const isWanted = clock.monotonicMs() - this.#wantedAtMs <= wantedMs + extension / 1_000;
    if (!meta.group.isLeader || !isWanted) return "idle";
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
    this.#asking ??= this.#askInTurn(meta);
    return promise;
  }

  /** Asks the leader, one question after the other. Never rejects. */
  async #askInTurn({ calls, group }: OracleGroup): Promise<void> {
    const { clock } = this.#config;
    // All shards that ask in this turn share the first question.
    await undefined;
    for (let asked = this.#next; asked !== undefined; asked = this.#next) {
      this.#next = undefined;
      const { count, above, askers } = asked;
      this.#counts.askedCount++;
      try {
        const call = { kind: versionsKind, group, question: { count, above } };
        const deadlineMs = clock.monotonicMs() + askMsMax;
        const base = await calls.atLeader(call, { deadlineMs, effect: "read" });
        this.#known = Math.max(this.#known, base + count - 1);
        for (const { offset, resolve } of askers) resolve(base + offset);
      } catch (error) {
        for (const { reject } of askers) reject(error);
      }
    }
    this.#asking = undefined;
  }
}

/** Returns the extension of a window; 0 while the usual one leaves enough time for its renewal. */
function extensionMicros({ group: { commitSyncMs = 0 } }: OracleGroup): number {
  const extensionMs = Math.round(syncsPerWindow * commitSyncMs) - renewMs;
  return 1_000 * Math.max(0, Math.min(extensionMsMax, extensionMs));
}
