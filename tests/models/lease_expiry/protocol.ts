/**
 * A model of the expiry of one client lease (`sharding/shard/leases/keeper.ts`).
 *
 * The leader of each term keeps its own timer, and goes on acting after it is deposed. Any step may be delayed for
 * any time, which covers pauses and partitions. Raft and cross-shard commits are atomic steps.
 *
 * Invariants:
 *
 *  1. The lease is not closed within the TTL of the time at which an acknowledged renewal was sent.
 *  2. It ends once renewals stop, and no attached key outlives it.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** A deliberate error in the protocol. */
export type Mistake =
  | "renewal_unconfirmed"
  | "timer_inherited"
  | "handover_skips_term"
  | "handover_overrides_renewal"
  | "close_in_any_term"
  | "expired_renewed"
  | "wall_clock"
  | "attach_unchecked"
  | "keys_read_before_close"
  | "closed_forgotten"
  | "never_collapsed";

interface Leader {
  deadline: number;
  isExpired: boolean;
  /** Whether the key was attached when this leader read the keys; null before that. */
  hasSeenKey: boolean | null;
  isIdle: boolean;
  /** Set once it has restarted its timer, or taken over that of an earlier leader. */
  isSet: boolean;
}

interface State {
  now: number;
  /** By term. The last one leads. */
  leaders: Leader[];
  record: "open" | "closed" | "gone";
  hasKey: boolean;
  /** Set while the key has more index entries than one commit may delete. */
  isOversized: boolean;
  renewal: { sentAt: number; extendedBy: number | null } | null;
  /** The holder relies on the lease until then. */
  safeUntil: number;
  left: { renewals: number; elections: number; jumps: number; attaches: number; growths: number };
}

const ttl = 2;

/** The events of a run. */
export type Scenario = Pick<State["left"], "renewals" | "elections">;

/** Returns the model, optionally with a mistake. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  return {
    initial: {
      now: 0,
      leaders: [{ deadline: ttl, isExpired: false, hasSeenKey: null, isIdle: false, isSet: false }],
      record: "open",
      hasKey: false,
      isOversized: false,
      renewal: null,
      safeUntil: ttl,
      left: { ...scenario, jumps: 1, attaches: 1, growths: 1 },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => state.record === "gone" ? [] : stepsOf(state, mistake),
    isFinished: ({ record }) => record === "gone",
    judge: ({ hasKey }) => hasKey ? "a key outlives its lease" : undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: (next: State) => void, isChance = false) => {
    const next = {
      ...state,
      leaders: state.leaders.map((one) => ({ ...one })),
      left: { ...state.left },
    };
    change(next);
    const isEarly = next.record !== "open" && next.now < next.safeUntil;
    steps.push({ label, state: next, isChance, ...isEarly && { violation: "it ends early" } });
  };
  const { now, leaders, record, renewal, left } = state;
  const current = leaders.length - 1;
  if (leaders.some(({ deadline }) => now < deadline)) add("time passes", (next) => next.now++);
  if (left.jumps > 0 && mistake === "wall_clock") {
    add("the wall clock jumps", (next) => {
      next.left.jumps--;
      next.leaders[current].deadline--;
    }, true);
  }
  if (left.elections > 0) {
    add("a new leader starts", (next) => {
      next.left.elections--;
      next.leaders.push({
        // Renewals are not logged, so the log only tells the deadline of the grant.
        deadline: mistake === "timer_inherited" ? ttl : now + ttl,
        isExpired: false,
        hasSeenKey: null,
        isSet: false,
        isIdle: mistake === "closed_forgotten" && record === "closed",
      });
    }, true);
  }
  if (left.attaches > 0 && (record === "open" || mistake === "attach_unchecked")) {
    add("the holder attaches a key", (next) => {
      next.left.attaches--;
      next.hasKey = true;
    }, true);
  }
  // Only the removal depends on the size, so growth before the close is the same as growth right after it.
  if (left.growths > 0 && state.hasKey && record === "closed") {
    add("an edit or a new index adds entries", (next) => {
      next.left.growths--;
      next.isOversized = true;
    }, true);
  }
  if (renewal === null && left.renewals > 0) {
    add("the holder sends a renewal", (next) => {
      next.left.renewals--;
      next.renewal = { sentAt: now, extendedBy: null };
    }, true);
  }
  for (const [term, leader] of leaders.entries()) {
    if (leader.isIdle) continue;
    const mayRenew = !leader.isExpired || mistake === "expired_renewed";
    if (renewal?.extendedBy === null && mayRenew) {
      add(`leader ${term} restarts its timer`, (next) => {
        next.leaders[term].deadline = now + ttl;
        next.leaders[term].isSet = true;
        next.renewal = { ...renewal, extendedBy: term };
      });
    }
    const former = leaders[mistake === "handover_skips_term" ? 0 : term - 1];
    const mayAdopt = !leader.isSet || mistake === "handover_overrides_renewal";
    if (term > 0 && mayAdopt && former.deadline < leader.deadline) {
      add(`leader ${term} adopts an earlier deadline`, (next) => {
        next.leaders[term].deadline = former.deadline;
        next.leaders[term].isSet = true;
      }, true);
    }
    const isConfirmed = term === current || mistake === "renewal_unconfirmed";
    if (renewal?.extendedBy === term && isConfirmed && mayRenew && record === "open") {
      add(`leader ${term} acknowledges`, (next) => {
        next.safeUntil = renewal.sentAt + ttl;
        next.renewal = null;
      });
    }
    if (!leader.isExpired && now >= leader.deadline) {
      add(`the timer of leader ${term} expires`, (next) => next.leaders[term].isExpired = true);
    }
    const mayCommit = term === current || mistake === "close_in_any_term";
    if (leader.isExpired && mayCommit && record === "open") {
      add(`leader ${term} closes the lease`, (next) => next.record = "closed");
    }
    const mayRead = record === "closed" ||
      (mistake === "keys_read_before_close" && leader.isExpired);
    if (mayRead && leader.hasSeenKey === null) {
      add(`leader ${term} reads the keys`, (next) => next.leaders[term].hasSeenKey = state.hasKey);
    }
    const isRefused = leader.hasSeenKey === true && state.isOversized;
    if (isRefused && mistake !== "never_collapsed") {
      add(
        `leader ${term} collapses the entries`,
        (next) => next.isOversized = false,
        term !== current,
      );
    }
    if (record === "closed" && leader.hasSeenKey !== null && !isRefused) {
      // A deposed leader may get it through, but may also have crashed.
      add(`leader ${term} removes the keys and the lease`, (next) => {
        next.record = "gone";
        if (leader.hasSeenKey) next.hasKey = false;
      }, term !== current);
    }
  }
  return steps;
}
