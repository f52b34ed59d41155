/**
 * A model of range checks (`sharding/shard/commands/range_check.ts`). It builds on `protocol.ts`, which covers lost
 * leaders and retries. Here a step is an applied command, and the range has keys in every shard.
 *
 * A transaction lists the range, and later validates it at a closed version. That read also finds the next expiry. Its
 * parts then look only for changes after that version, and lock the range until they are settled or the lock expires.
 * A lock expires at a version that the prepare reports, and the home shard decides only below that version. The lock
 * on a key that was only read is the same as that on a range of one key.
 *
 * Properties: a transaction commits exactly if nothing in the range was written or has expired between its list and
 * its decision; and all transactions end, except one whose home shard has lost its leader for good.
 *
 * @module
 */
import type { Model, Step } from "./explore.ts";

/** A transaction, which its `home` shard decides. */
export interface Operation {
  readonly home: number;
  /** The shards in which it writes a key of the range. */
  readonly writes: readonly number[];
  readonly checksRange: boolean;
  /** Set if its home shard may lose its leader for good. No other operation may need that shard. */
  readonly mayLoseHome?: boolean;
  /** Set if its read locks may expire while it runs. That happens once, because a retry asks for more time. */
  readonly isSlow?: boolean;
}

/** Operations on some shards. */
export interface RangesScenario {
  readonly about: string;
  readonly shardCount: number;
  readonly operations: readonly Operation[];
  /** The version at which a key of the range expires. */
  readonly due?: number;
}

/** Mistakes that can be planted. */
export const rangeMistakes = {
  range_not_locked: "a write enters a range that a prepared transaction has checked",
  prepared_ignored: "a check ignores prepared writes in its range",
  read_not_closed: "the validating read does not wait for prepared writes",
  gap_ignored: "a part ignores changes after the validating read",
  expiry_at_prepare: "a check ignores an expiry between its prepares and its decision",
  locks_in_any_order: "a retry waits for shards in any order",
  lock_never_expires: "a read lock lasts until its transaction is settled",
  decided_after_expiry: "a transaction commits after one of its read locks has expired",
  write_lock_expires: "a write lock expires with the read locks",
} as const;

/** One of {@linkcode rangeMistakes}. */
export type RangeMistake = keyof typeof rangeMistakes;

interface Progress {
  phase: "new" | "listed" | "open" | "decided" | "in_doubt";
  listedAt: number;
  validatedAt: number;
  /** Set after a conflict: it then locks the shards in order, and waits. */
  isOrdered: boolean;
  /** The shards in which it holds locks. */
  locked: number[];
  /** Those of them in which its check has failed. There it locks neither the range nor a write. */
  failedIn: number[];
  /** The shards in which its read locks have expired. */
  expiredIn: number[];
  /** The first version at which one has; 0 if none has. */
  expiredAt: number;
  wasTooSlow: boolean;
  hasFailed: boolean;
  version: number;
}

interface State {
  clock: number;
  /** The versions of the settled writes, by shard. */
  readonly changes: number[][];
  readonly progress: Progress[];
}

/** Returns a scenario as a machine, with a mistake planted in it. */
export function ranges(scenario: RangesScenario, mistake?: RangeMistake): Model<State> {
  const { shardCount, operations, due = Infinity } = scenario;
  const shards = Array.from({ length: shardCount }, (_, shard) => shard);
  const expires = (after: number, through: number) => after < due && due <= through;

  function isBlocked({ progress }: State, op: number, shard: number): boolean {
    const own = operations[op];
    return operations.some(({ writes, checksRange }, other) => {
      const { locked, failedIn, expiredIn } = progress[other];
      if (other === op || !locked.includes(shard) || failedIn.includes(shard)) return false;
      const isExpired = expiredIn.includes(shard);
      const locksRange = checksRange && !isExpired && mistake !== "range_not_locked";
      const locksWrite = writes.includes(shard) && mistake !== "prepared_ignored" &&
        !(isExpired && mistake === "write_lock_expires");
      return (locksRange && own.writes.includes(shard)) || (locksWrite && own.checksRange);
    });
  }

  /** Evaluates the part of an operation in a shard, at a new version. */
  function evaluate(state: State, op: number, shard: number): void {
    const own = state.progress[op];
    state.clock++;
    if (!operations[op].checksRange || mistake === "gap_ignored") return;
    if (state.changes[shard].every((version) => version <= own.validatedAt)) return;
    own.hasFailed = true;
    own.failedIn = [...new Set(own.failedIn).add(shard)].sort();
  }

  function* stepsOf(state: State, op: number): Generator<Step<State>> {
    const { home, writes, checksRange, mayLoseHome, isSlow } = operations[op];
    const { phase, isOrdered, locked, expiredIn, expiredAt, wasTooSlow } = state.progress[op];
    const step = (label: string, change: (own: Progress, next: State) => void) => {
      const next = structuredClone(state);
      change(next.progress[op], next);
      return { label: `${op} ${label}`, state: next };
    };
    const isClosed = operations.every(({ writes }, other) =>
      !state.progress[other].locked.some((shard) => writes.includes(shard))
    );
    if (phase === "new") {
      if (!isClosed) return;
      return yield step("lists", (own) => {
        Object.assign(own, { phase: "listed", listedAt: state.clock });
      });
    }
    if (phase === "listed") {
      if (!isClosed && mistake !== "read_not_closed") return;
      return yield step("validates", (own, { clock, changes }) => {
        const hasFailed = changes.flat().some((version) => version > own.listedAt) ||
          expires(own.listedAt, clock);
        Object.assign(own, { phase: hasFailed ? "decided" : "open", hasFailed });
        own.validatedAt = own.version = clock;
      });
    }
    const mayExpire = phase === "in_doubt" || (isSlow === true && !wasTooSlow);
    for (const shard of mayExpire && mistake !== "lock_never_expires" ? locked : []) {
      if (expiredIn.includes(shard)) continue;
      const expiry = step(`loses its read locks in ${shard}`, (own, { clock }) => {
        own.expiredIn = [...expiredIn, shard].sort();
        own.expiredAt ||= clock + 1;
      });
      yield { ...expiry, isChance: phase !== "in_doubt" };
    }
    if (phase === "in_doubt") return;
    if (phase === "open" && mayLoseHome === true) {
      yield { ...step("loses its home", (own) => own.phase = "in_doubt"), isChance: true };
    }
    if (phase === "decided") {
      for (const shard of locked) {
        yield step(`settles in ${shard}`, (own, { changes }) => {
          own.locked = locked.filter((other) => other !== shard);
          if (!own.hasFailed && writes.includes(shard)) changes[shard].push(own.version);
        });
      }
      return;
    }
    const abort = () =>
      step("aborts", (own) => {
        Object.assign(own, { isOrdered: true, locked: [], failedIn: [], hasFailed: false });
        Object.assign(own, {
          expiredIn: [],
          expiredAt: 0,
          wasTooSlow: wasTooSlow || expiredAt > 0,
        });
      });
    const needed = shards.filter((shard) => checksRange || writes.includes(shard));
    const left = needed.filter((shard) => !locked.includes(shard) && (isOrdered || shard !== home));
    for (const shard of isOrdered && mistake !== "locks_in_any_order" ? left.slice(0, 1) : left) {
      if (!isBlocked(state, op, shard)) {
        yield step(`prepares in ${shard}`, (own, next) => {
          evaluate(next, op, shard);
          own.locked = [...locked, shard].sort();
        });
      } else if (!isOrdered) yield abort();
    }
    if (left.length > 0) return;
    const isLate = expiredAt > 0 && state.clock + 1 >= expiredAt;
    if (isLate && mistake !== "decided_after_expiry") return yield abort();
    if (isBlocked(state, op, home)) return isOrdered ? undefined : yield abort();
    yield step("decides", (own, next) => {
      evaluate(next, op, home);
      const seenAt = mistake === "expiry_at_prepare" ? state.clock : next.clock;
      own.hasFailed ||= checksRange && expires(own.validatedAt, seenAt);
      Object.assign(own, { phase: "decided", version: next.clock });
      own.locked = locked.filter((shard) => shard !== home);
      if (!own.hasFailed && writes.includes(home)) next.changes[home].push(next.clock);
    });
  }

  function judge({ progress }: State): string | undefined {
    for (const [op, { phase, listedAt, version, hasFailed }] of progress.entries()) {
      if (!operations[op].checksRange || phase === "in_doubt") continue;
      const hasChanged = expires(listedAt, version) ||
        progress.some((one, other) =>
          other !== op && !one.hasFailed && operations[other].writes.length > 0 &&
          listedAt < one.version && one.version <= version
        );
      if (hasChanged !== hasFailed) return `${op} ${hasFailed ? "fails" : "commits"} wrongly`;
    }
    return undefined;
  }

  return {
    initial: {
      clock: 0,
      changes: shards.map(() => []),
      progress: operations.map(({ checksRange }) => ({
        phase: checksRange ? "new" : "open",
        ...{ listedAt: 0, validatedAt: 0, version: 0 },
        ...{ isOrdered: false, locked: [], failedIn: [], hasFailed: false },
        ...{ expiredIn: [], expiredAt: 0, wasTooSlow: false },
      })),
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => operations.flatMap((_, op) => [...stepsOf(state, op)]),
    isFinished: ({ progress }) =>
      progress.every(({ phase, locked }) =>
        phase === "in_doubt" || (phase === "decided" && locked.length === 0)
      ),
    judge,
  };
}
