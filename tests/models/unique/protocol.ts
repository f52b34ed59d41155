/**
 * Unique indexes as a machine of small steps (`sharding/shard/indexes/claims.ts`).
 *
 * Each key and each claim is in a shard of its own. Keys are capital letters, values and their claims small ones.
 *
 * Properties, checked exhaustively for `scenarios.ts`:
 * - A ready index has no duplicate value, even while commits are unsettled.
 * - Unless the backfill has failed, every key that it has passed owns its claim.
 * - A write is rejected, or a backfill fails, only if the commit would create a duplicate.
 * - A rebuild after forced recovery fails only if the recovered keys contain a duplicate.
 * - Every run and its backfill terminate.
 *
 * Omitted: lost leaders and messages and non-waiting attempts (see `../shards/`); resharding, where
 * claims move like keys; arrays, versionstamped keys and several indexes. A drop is a delete here,
 * and a declaration is one step.
 *
 * A key that the backfill has not reached must claim its values on every write, even unchanged
 * ones. Its old value may expire before the commit settles, and a backfill that reads just then
 * skips the key.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";
import type { Mistake, Scenario } from "./scenarios.ts";

/** Values by key, or owners by claim. Empty for none. */
type Table = Record<string, string>;

/** A client's write, a step of a build, or a sweep. */
interface Actor {
  stage: "reads" | "prepares" | "fails" | "passes" | "ends" | "done";
  readonly writes: Table;
  /** The key that a build is to pass, or the claim that a sweep looks at. */
  readonly goal?: string;
  plan: Record<string, { takers: string[]; owner: string }>;
  /** Keys and claims that its attempt has prepared. */
  prepared: string[];
  hasClash: boolean;
}

interface State {
  phase: "building" | "whole" | "failed";
  /** Keys and claims as their shards have them. */
  stored: Table;
  /** Committed, locked, and not settled yet. */
  late: Table;
  /** Keys whose stored values may expire. */
  mortal: string[];
  passed: string[];
  actors: Actor[];
}

const isKey = (name: string) => name < "a";

/** Returns the machine of a scenario, with a mistake if one is named. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  const { stored, writes, mortal = [], sweeps = [], builds } = scenario;
  const idle = { writes: {}, plan: {}, prepared: [], hasClash: false };
  const keys = [...new Set([stored, ...writes].flatMap(Object.keys))].filter(isKey);
  const initial: State = {
    phase: builds === undefined || mistake === "staysWhole" ? "whole" : "building",
    ...{ stored, late: {}, mortal },
    passed: keys.filter((key) => !builds?.includes(key)),
    actors: [
      ...writes.map((writes) => ({ ...idle, stage: "prepares", writes } as const)),
      ...[...builds ?? [], ...sweeps].map((goal) => ({ ...idle, stage: "reads", goal } as const)),
    ],
  };
  const stepOf = (state: State, label: string, change: (next: State) => string | void) => {
    const next: State = JSON.parse(JSON.stringify(state));
    return { label, state: next, violation: change(next) ?? whyWrong(next) ?? whyFailed(next) };
  };
  const whyFailed = ({ phase }: State) =>
    scenario.isRecovered && phase === "failed" && !hasTwoHolders(stored)
      ? "a client has failed a revalidation"
      : undefined;
  const isFenced = ({ phase }: State, { writes }: Actor) =>
    scenario.isRecovered && mistake !== "unfenced" && phase === "building" &&
    Object.values(writes).some(Boolean);
  return {
    initial,
    nameOf: (state) => JSON.stringify(state),
    steps: (state): Step<State>[] => [
      ...state.actors.flatMap((actor, at) =>
        mayGo(state, actor, mistake) && !isFenced(state, actor)
          ? stepOf(state, `${at} ${actor.stage}`, (next) => go(next, next.actors[at], mistake))
          : []
      ),
      ...Object.keys(state.late).map((name) =>
        stepOf(state, `${name} settles`, (next) => settle(next, name))
      ),
      ...state.mortal.map((key) => ({
        ...stepOf(state, `${key} expires`, (next) => expire(next, key)),
        isChance: true,
      })),
    ],
    isFinished: ({ actors, late }) =>
      actors.every(({ stage }) => stage === "done") && Object.keys(late).length === 0,
    judge: ({ phase }) => phase === "building" ? "the build never ends" : undefined,
  };
}

function whyWrong(state: State): string | undefined {
  const truth = { ...state.stored, ...state.late };
  if (state.phase === "whole" && hasTwoHolders(truth)) return "two holders of one value";
  const isUnclaimed = (key: string) => truth[key] && truth[truth[key]] !== key;
  if (state.phase === "failed" || !state.passed.some(isUnclaimed)) return undefined;
  return "a holder without its claim";
}

function hasTwoHolders(table: Table): boolean {
  const values = Object.keys(table).filter(isKey).map((key) => table[key]).filter(Boolean);
  return new Set(values).size < values.length;
}

/** Returns the keys and claims of an attempt, in the order of their shards. */
function partsOf({ writes, plan }: Actor): string[] {
  const named = Object.entries(plan).flatMap(([name, one]) => [name, one.owner, ...one.takers]);
  return [...new Set([...Object.keys(writes), ...named])].filter(Boolean).sort();
}

function mayGo(state: State, actor: Actor, mistake?: Mistake): boolean {
  const isWriter = (one: Actor, name: string) => name in one.writes || !isKey(name);
  const holds = (one: Actor, name: string) =>
    one.prepared.includes(name) && (mistake !== "ownerUnlocked" || isWriter(one, name));
  if (actor.stage === "fails" || actor.stage === "ends") {
    // A declaration locks all keys.
    return ![...Object.keys(state.late), ...state.actors.flatMap((one) => one.prepared)].some(
      isKey,
    );
  }
  if (actor.stage !== "prepares") return actor.stage !== "done";
  const name = partsOf(actor).at(actor.prepared.length);
  return name === undefined || (!(name in state.late) &&
    !state.actors.some((one) =>
      holds(one, name) && (isWriter(one, name) || isWriter(actor, name))
    ));
}

function go(state: State, actor: Actor, mistake?: Mistake): string | void {
  const { goal = "" } = actor;
  if (actor.stage === "reads") {
    // No lock holds this read up.
    const found = state.stored[goal];
    if (found && isKey(goal)) actor.plan[found] = { takers: [goal], owner: "" };
    if (found && !isKey(goal)) actor.plan[goal] = { takers: [], owner: found };
    actor.stage = "prepares";
  } else if (actor.stage === "prepares") {
    const name = partsOf(actor).at(actor.prepared.length);
    if (name === undefined) return decide(state, actor, mistake);
    if (prepare(state, actor, { name, mistake })) actor.prepared.push(name);
    else letGo(actor);
  } else if (actor.stage === "fails") {
    if (state.phase === "building") state.phase = "failed";
    actor.stage = mistake === "failsAfterwards" ? "done" : "prepares";
  } else if (actor.stage === "passes") {
    state.passed = [...state.passed, goal].sort();
    const isLast = state.actors.every(({ goal = "a" }) =>
      !isKey(goal) || state.passed.includes(goal)
    );
    actor.stage = isLast || mistake === "endsAlone" ? "ends" : "done";
  } else {
    if (state.phase === "building") state.phase = "whole";
    actor.stage = "done";
  }
}

/** Evaluates a part. Returns false if the plan was wrong, and amends it. */
function prepare(
  state: State,
  actor: Actor,
  { name, mistake }: { readonly name: string; readonly mistake?: Mistake },
): boolean {
  const { plan, writes } = actor;
  const planBefore = JSON.stringify(plan);
  const before = state.stored[name] ?? "";
  if (!isKey(name)) {
    if (mistake !== "claimUnchecked") plan[name].owner = before;
    return JSON.stringify(plan) === planBefore;
  }
  const after = state.phase === "failed" ? "" : writes[name] ?? before;
  const isKept = after === before && (state.passed.includes(name) || mistake === "trustsUnpassed");
  if (name in writes && after !== "" && !isKept) {
    plan[after] ??= { takers: [], owner: "" };
    if (!plan[after].takers.includes(name)) plan[after].takers.push(name);
  }
  for (const [value, { takers, owner }] of Object.entries(plan)) {
    if (takers.includes(name) && after !== value && mistake !== "takerUnchecked") {
      takers.splice(takers.indexOf(name), 1);
      if (takers.length === 0) delete plan[value];
    } else if (takers[0] !== name && (owner === name || takers.includes(name))) {
      if ((mistake === "ownerAsBefore" ? before : after) !== value) continue;
      if (takers.length > 0) actor.hasClash = true;
      else if (mistake !== "sweepsBlindly") delete plan[value];
    }
  }
  return JSON.stringify(plan) === planBefore;
}

function decide(state: State, actor: Actor, mistake?: Mistake): string | void {
  const { hasClash, writes, plan, goal = "a" } = actor;
  letGo(actor);
  actor.stage = isKey(goal) ? "passes" : "done";
  if (hasClash) {
    if (!hasTwoHolders({ ...state.stored, ...state.late, ...writes })) {
      return "a clash that is none";
    }
    if (state.phase === "whole") return;
    actor.stage = "fails";
    if (mistake !== "failsAfterwards" || actor.goal !== undefined) return;
  }
  Object.assign(state.late, writes);
  for (const [value, { takers }] of Object.entries(plan)) state.late[value] = takers[0] ?? "";
  actor.plan = {};
}

function letGo(actor: Actor): void {
  actor.prepared = [];
  actor.hasClash = false;
}

function settle(state: State, name: string): void {
  state.stored[name] = state.late[name];
  delete state.late[name];
  state.mortal = state.mortal.filter((key) => key !== name);
}

function expire(state: State, key: string): void {
  state.stored[key] = "";
  state.mortal = state.mortal.filter((other) => other !== key);
  // A commit comes before the end of each value that it has read.
  for (const actor of state.actors) {
    if (actor.prepared.includes(key) && !(key in actor.writes)) letGo(actor);
  }
}
