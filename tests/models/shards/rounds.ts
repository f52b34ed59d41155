/**
 * A model of rounds (`sharding/router/rounds.ts`, `sharding/shard/commands/round.ts`): contended transactions that
 * share one prepare and one settle in each shard, and are decided one by one in a home shard of any choice.
 *
 * It builds on `protocol.ts`. There, an attempt's outcome is final once its coordinator has ended it, and readers wait
 * for locks. Here a step is an applied command, and a round can end at any moment, which stands for every failure.
 * Prepares can arrive late or twice, and decisions out of order or never.
 *
 * A transaction requires some keys to be absent, and appends its name to others. Its result includes what it found,
 * as the sum of an `add` does. A claim of a unique index (`../unique/`) is such a key.
 *
 * Properties: the decisions, in the order of their versions, explain all results and the final state; and all attempts
 * of a request get the same result, from one decision.
 *
 * @module
 */
import type { Model, Step } from "./explore.ts";

/** A transaction. Its idempotency record is in the shard of its first written key. */
export interface Request {
  readonly absent: readonly number[];
  readonly appends: readonly number[];
}

/** Key `n` is in shard `n`. */
export interface RoundsScenario {
  readonly about: string;
  readonly keyCount: number;
  readonly requests: readonly Request[];
  /** A request in two rounds is a retry. An ordinary attempt is a round of one, at home with its record. */
  readonly rounds: readonly { readonly home: number; readonly members: readonly number[] }[];
  /** Requests of which another attempt reads the checks, and records their failure without any lock. */
  readonly rejected?: readonly number[];
}

/** Mistakes that can be planted. */
export const roundMistakes = {
  needs_ignored: "a member commits although it has read the write of a member that did not",
  doubtful_failure: "a check counts as failed on the write of a member that did not commit",
  decided_out_of_order: "a member is decided after a later one",
  settled_out_of_order: "a shard settles the members in reverse",
  record_not_read: "a prepare does not look for the record of a request",
  record_not_settled: "a settle does not write the record of a request",
  request_not_locked: "a failure is recorded while a round holds the request",
  settled_twice: "a prepare that arrives again after the commit is settled again",
} as const;

export type RoundMistake = keyof typeof roundMistakes;

/** A member, as one shard has evaluated it. */
interface Evaluated {
  readonly found: string;
  readonly isFailed: boolean;
  /** The earlier member whose write it has read. */
  readonly needs?: number;
  /** Its request has a record. */
  readonly isRepeat: boolean;
}

interface Decision {
  readonly request: number;
  readonly round: number;
  /** What it found in each of its keys; null if a check failed. */
  readonly result: Record<number, string> | null;
}

interface State {
  values: string[];
  /** Round, key, and the number of decisions at the time of the prepare. */
  locks: { round: number; key: number; since: number; members: (Evaluated | null)[] }[];
  /** The answers that each coordinator has, by key. */
  rounds: { isOver: boolean; answers: Record<number, (Evaluated | null)[]>; tried: number[] }[];
  /** In the order of their versions. */
  decisions: Decision[];
  /** Requests whose record is written. */
  records: number[];
  /** Requests whose checks were read as failed. */
  doomed: number[];
  duplicateCount: number;
}

/** Returns a scenario as a machine, with a mistake planted in it. */
export function rounds(scenario: RoundsScenario, mistake?: RoundMistake): Model<State> {
  const { requests, keyCount, rejected = [] } = scenario;
  const keysOf = (request: number) => [...requests[request].absent, ...requests[request].appends];
  const firstKeyOf = (request: number) => requests[request].appends[0];
  const writes = (request: number, key: number) => requests[request].appends.includes(key);
  const fails = (request: number, key: number, found: string) =>
    requests[request].absent.includes(key) && found !== "";

  function isBlocked({ locks }: State, round: number, key: number, isWrite: boolean): boolean {
    return locks.some((lock) =>
      lock.key === key && lock.round !== round &&
      (isWrite || scenario.rounds[lock.round].members.some((request) => writes(request, key)))
    );
  }

  function prepare(state: State, round: number, key: number): boolean {
    const { members } = scenario.rounds[round];
    const isHeld = state.locks.some((lock) => lock.round === round && lock.key === key);
    const isWrite = members.some((request) => writes(request, key));
    if (isHeld || isBlocked(state, round, key, isWrite)) return false;
    let found = state.values[key];
    let needs: number | undefined;
    const evaluated = members.map((request, member) => {
      if (!keysOf(request).includes(key)) return null;
      const isRepeat = firstKeyOf(request) === key && state.records.includes(request) &&
        mistake !== "record_not_read";
      const one = { found, needs, isRepeat, isFailed: fails(request, key, found) };
      if (writes(request, key) && !one.isFailed && !isRepeat) {
        [found, needs] = [found + request, member];
      }
      return one;
    });
    state.locks.push({ round, key, since: state.decisions.length, members: evaluated });
    state.locks.sort((left, right) => left.round - right.round || left.key - right.key);
    const coordinator = state.rounds[round];
    if (key in coordinator.answers) return state.duplicateCount-- > 0;
    coordinator.answers[key] = evaluated;
    return true;
  }

  function decide(state: State, round: number, member: number): boolean {
    const { home, members } = scenario.rounds[round];
    const { answers, tried } = state.rounds[round];
    const request = members[member];
    const others = keysOf(request).filter((key) => key !== home);
    if (tried.includes(member) || others.some((key) => !(key in answers))) return false;
    tried.push(member);
    tried.sort();
    const decisionOf = (other: number) =>
      state.decisions.find((one) => one.round === round && one.request === members[other]);
    const isLate = members.some((_, other) => other > member && decisionOf(other) !== undefined);
    if (isLate && mistake !== "decided_out_of_order") return true;
    const hasRecordHere = firstKeyOf(request) === home;
    if (hasRecordHere && state.records.includes(request)) return true;
    const isAtHome = keysOf(request).includes(home);
    if (isAtHome && isBlocked(state, round, home, writes(request, home))) return true;

    const result: Record<number, string> = isAtHome ? { [home]: state.values[home] } : {};
    let isFailed = fails(request, home, state.values[home]);
    let isDoubtful = false;
    for (const key of others) {
      const answer = answers[key][member];
      if (answer === null || answer.isRepeat) return true;
      const isValid = answer.needs === undefined || Boolean(decisionOf(answer.needs)?.result);
      if (isValid || mistake === "doubtful_failure") isFailed ||= answer.isFailed;
      isDoubtful ||= !isValid && (answer.isFailed || mistake !== "needs_ignored");
      result[key] = answer.found;
    }
    if (isDoubtful && !isFailed) return true;
    state.decisions.push({ request, round, result: isFailed ? null : result });
    if (!isFailed && writes(request, home)) state.values[home] = state.values[home] + request;
    if (hasRecordHere) state.records.push(request);
    return true;
  }

  function settle(state: State, round: number, key: number): boolean {
    const lock = state.locks.find((one) => one.round === round && one.key === key);
    if (lock === undefined || !state.rounds[round].isOver) return false;
    state.locks = state.locks.filter((one) => one !== lock);
    const { members } = scenario.rounds[round];
    const decisions = state.decisions.slice(mistake === "settled_twice" ? 0 : lock.since);
    for (const request of mistake === "settled_out_of_order" ? members.toReversed() : members) {
      const decision = decisions.find((one) => one.round === round && one.request === request);
      const prepared = lock.members[members.indexOf(request)];
      if (decision === undefined || prepared === null) continue;
      if (decision.result !== null && writes(request, key)) {
        state.values[key] = prepared.found + request;
      }
      if (firstKeyOf(request) === key && mistake !== "record_not_settled") {
        state.records.push(request);
      }
    }
    return true;
  }

  /** A linearizable read, which waits for write locks. */
  function readChecks(state: State, request: number): boolean {
    const isFailed = requests[request].absent.some((key) =>
      !isBlocked(state, -1, key, false) && state.values[key] !== ""
    );
    return isFailed && !state.doomed.includes(request) && state.doomed.push(request) > 0;
  }

  function reject(state: State, request: number): boolean {
    if (!state.doomed.includes(request) || state.records.includes(request)) return false;
    const isHeld = state.locks.some(({ round, key }) =>
      key === firstKeyOf(request) && scenario.rounds[round].members.includes(request)
    );
    if (isHeld && mistake !== "request_not_locked") return false;
    state.decisions.push({ request, round: -1, result: null });
    state.records.push(request);
    return true;
  }

  function judge({ decisions, values }: State): string | undefined {
    const serial = values.map(() => "");
    for (const [at, { request, result }] of decisions.entries()) {
      if (decisions.findIndex((one) => one.request === request) < at) {
        return `request ${request} is decided twice`;
      }
      const isFailed = requests[request].absent.some((key) => serial[key] !== "");
      const isExplained = result === null
        ? isFailed
        : !isFailed && keysOf(request).every((key) => result[key] === serial[key]);
      if (!isExplained) return `request ${request} got ${JSON.stringify(result)} in [${serial}]`;
      for (const key of isFailed ? [] : requests[request].appends) {
        serial[key] = serial[key] + request;
      }
    }
    return `${serial}` === `${values}` ? undefined : `the keys are [${values}], not [${serial}]`;
  }

  return {
    initial: {
      values: Array<string>(keyCount).fill(""),
      locks: [],
      rounds: scenario.rounds.map(() => ({ isOver: false, answers: {}, tried: [] })),
      decisions: [],
      records: [],
      doomed: [],
      duplicateCount: 1,
    },
    nameOf: (state) => JSON.stringify(state),
    judge,
    isFinished: (state) => state.locks.length === 0 && state.rounds.every(({ isOver }) => isOver),
    steps(state) {
      const steps: Step<State>[] = [];
      const add = (label: string, change: (next: State) => boolean) => {
        const next: State = JSON.parse(JSON.stringify(state));
        if (change(next)) steps.push({ label, state: next });
      };
      for (const [round, { home, members }] of scenario.rounds.entries()) {
        for (const key of new Set(members.flatMap(keysOf))) {
          if (key === home) continue;
          add(`round ${round} prepares key ${key}`, (next) => prepare(next, round, key));
          add(`round ${round} settles key ${key}`, (next) => settle(next, round, key));
        }
        if (state.rounds[round].isOver) continue;
        for (const member of members.keys()) {
          add(`round ${round} decides member ${member}`, (next) => decide(next, round, member));
        }
        add(`round ${round} ends`, (next) => {
          const { answers } = next.rounds[round];
          // Only the keys matter from now on, to tell a second prepare from a late one.
          for (const key in answers) answers[key] = [];
          next.rounds[round] = { isOver: true, answers, tried: [] };
          return true;
        });
      }
      for (const request of rejected) {
        add(`the checks of ${request} are read`, (next) => readChecks(next, request));
        add(`request ${request} is rejected`, (next) => reject(next, request));
      }
      return steps;
    },
  };
}
