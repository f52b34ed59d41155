/**
 * An exhaustive model of expiry across timelines. It runs the real policy inheritance, expiry and inventory on
 * segments without content.
 *
 * Each hour has one event, one log segment and one expiry. Only the first primary has a flag for the recovery window.
 * Every time within the window must stay restorable: on the primary of that time, and in the current history.
 *
 * Omitted: standbys and a surviving old primary (`../fencing/expiry.ts`), and stale listings (`jobs.ts`).
 *
 * @module
 */
import { resolvePolicy, withChange } from "../../../server/backup/policy/backup_policy.ts";
import { initialPolicy, readInheritedPolicy } from "../../../server/backup/policy/inheritance.ts";
import { restoredMetaState, type StoredPolicy } from "../../../sharding/backup/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import {
  configurationName,
  covers,
  expireTimelines,
  type ObjectStore,
  putMetadata,
  putTimelineRecord,
  readInventory,
  type TimelineParent,
  versionName,
} from "../../../storage/mod.ts";
import { putPieces } from "../../storage/archive/empty_segments.ts";

/** Deliberate faults. Each must lose a time within the window. */
export const mistakes = ["own_window", "unrecorded_change", "forgets_parent"] as const;

export type Mistake = typeof mistakes[number];

/** A failover abandons the last hour. A `longer window` is an operator's command. */
const events = [
  "base backup",
  "incremental backup",
  "switchover",
  "failover",
  "longer window",
  "nothing",
] as const;

type Event = typeof events[number];

interface State {
  readonly objects: Map<string, Uint8Array>;
  /** The timeline that was the primary's in each hour so far. */
  readonly primaries: string[];
  timeline: string;
  policy: StoredPolicy;
  /** The hour of the timeline's last backup. */
  backupHour: number | undefined;
  /** Known to the checker only: the window that the operator has asked for, and its first hour. */
  windowHours: number;
  promisedHour: number;
}

/** The result of an exploration. */
export interface Exploration {
  /** The first lost time, and the events that lead to it. */
  violation?: string;
  expiredTimelineCount: number;
}

const hourMs = 3_600_000;

/** Explores all sequences of `depth` events after the first base backup. */
export async function exploreExpiry(depth: number, mistake?: Mistake): Promise<Exploration> {
  const result: Exploration = { expiredTimelineCount: 0 };
  async function visit(before: State, trace: readonly Event[]): Promise<void> {
    const state = { ...before, objects: new Map(before.objects), primaries: [...before.primaries] };
    await runHour(state, trace[trace.length - 1], mistake);
    const { keepMs, keepFullCount } = state.policy.inEffect;
    const { expiredTimelines } = await expireTimelines({
      store: storeOf(state),
      clock: { wallMicros: () => versionAt(state.primaries.length) } as Clock,
      timeline: state.timeline,
      keepMs: keepMs ?? Infinity,
      keepFullCount,
    });
    result.expiredTimelineCount += expiredTimelines.length;
    const lost = await lostHour(state);
    if (lost !== undefined) result.violation = `hour ${lost} is lost after: ${trace.join(", ")}`;
    for (const event of trace.length > depth ? [] : events) {
      if (result.violation === undefined) await visit(state, [...trace, event]);
    }
  }
  const initial: State = {
    objects: new Map(),
    primaries: [],
    timeline: "",
    policy: resolvePolicy(initialPolicy, { flags: { keepMs: 2 * hourMs } }),
    backupHour: undefined,
    windowHours: 2,
    promisedHour: 0,
  };
  await beginTimeline(initial, undefined);
  await visit(initial, ["base backup"]);
  return result;
}

async function runHour(state: State, event: Event, mistake: Mistake | undefined): Promise<void> {
  const [store, hour] = [storeOf(state), state.primaries.length];
  const now = versionAt(hour);
  const from = event === "failover" ? versionAt(hour - 1) : now;
  if (event === "switchover" || event === "failover") {
    const { timeline } = state;
    const standby = { from: "", past: timeline, delayMs: 0, isEnding: false };
    const meta = { ...restoredMetaState("", { windowEnd: 0, atMicros: 0 }), standby };
    const flags = mistake === "own_window" ? { keepMs: hourMs } : {};
    state.policy = resolvePolicy(await readInheritedPolicy(store, meta), { flags });
    const parent = { timeline, version: from, promotedAt: now, cause: event };
    await beginTimeline(state, mistake === "forgets_parent" ? undefined : parent);
  } else if (event === "longer window") {
    state.windowHours += 2;
    const change = { set: { keepMs: state.windowHours * hourMs }, reset: [] };
    state.policy = resolvePolicy(withChange(state.policy, change), { flags: {} });
    if (mistake !== "unrecorded_change") await recordPolicy(state, now);
  } else if (event !== "nothing") {
    const base = event === "base backup" ? undefined : state.backupHour;
    const span = { from: base === undefined ? 0 : versionAt(base), to: now };
    await putPieces(store, [{ ...span, folder: `${state.timeline}/`, job: "a" }]);
    state.backupHour = hour;
  }
  await putPieces(store, [{
    folder: `${state.timeline}/`,
    from,
    to: versionAt(hour + 1),
    job: undefined,
  }]);
  state.primaries.push(state.timeline);
  state.promisedHour = Math.max(state.promisedHour, hour + 1 - state.windowHours);
}

async function beginTimeline(state: State, parent: TimelineParent | undefined): Promise<void> {
  const now = versionAt(state.primaries.length);
  const name = `${versionName(now).slice(0, 15)}-00000000`;
  const beganAt = parent?.version ?? now;
  await putTimelineRecord(storeOf(state), {
    name,
    beganAt,
    clusterId: name,
    reason: "new",
    parent,
  });
  state.timeline = name;
  state.backupHour = undefined;
  await recordPolicy(state, beganAt);
}

function recordPolicy(state: State, version: number): Promise<void> {
  const name = configurationName(`${state.timeline}/`, version);
  return putMetadata(storeOf(state), name, { backupPolicy: { policy: state.policy } });
}

/** Returns the first hour within the window whose start, middle or end cannot be restored. */
async function lostHour(state: State): Promise<number | undefined> {
  const inventory = await readInventory(storeOf(state));
  for (let hour = state.promisedHour; hour < state.primaries.length; hour++) {
    for (const timeline of [state.primaries[hour], state.timeline]) {
      const spans = inventory.find(({ folder }) => folder === `${timeline}/`)?.restorableSpans;
      if (![0, 0.5, 1].every((part) => covers(spans ?? [], versionAt(hour + part)))) return hour;
    }
  }
  return undefined;
}

function versionAt(hour: number): number {
  return (Date.UTC(2025, 0, 1) + hour * hourMs) * 1_000;
}

function storeOf({ objects }: State): ObjectStore {
  return {
    put: (name, bytes) => Promise.resolve(void objects.set(name, bytes)),
    get: (name) => Promise.resolve(objects.get(name)),
    delete: (name) => Promise.resolve(void objects.delete(name)),
    list(prefix, { after = "" } = {}) {
      const names = [...objects.keys()].filter((name) => name.startsWith(prefix) && name > after);
      return Promise.resolve(names.sort().map((name) => ({ name, sizeBytes: 1 })));
    },
  };
}
