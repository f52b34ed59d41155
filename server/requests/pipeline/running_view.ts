/**
 * Describes running work to operators. No part of a description comes from a stored value.
 *
 * @module
 */
import type { Activity, WaitReason } from "../access/activity.ts";
import { CursorActivity } from "../exchange/cursor_activity.ts";
import type { Exchange } from "../exchange/exchange.ts";
import { openSizes } from "../exchange/open_memory.ts";
import type { TimeLimited } from "../exchange/timeouts.ts";
import { timeText } from "../../formats/times.ts";
import { shapeTextOf } from "./request_shape.ts";

export const runningKinds = ["request", "stream", "watch", "poll", "lock", "cursor"] as const;
export const runningPorts = ["http", "kv_connect", "etcd"] as const;

export type RunningKind = typeof runningKinds[number];

/** An activity, with all that a thread does for it at this moment. */
export interface Running {
  readonly activity: Exchange | CursorActivity;
  readonly works: TimeLimited[];
  /** False once the handler has returned its response. */
  isInFlight: boolean;
  isQueued: boolean;
}

/** One row of the list, without its node and thread. */
export interface RunningView {
  readonly id: string;
  readonly port: typeof runningPorts[number];
  readonly kind: RunningKind;
  readonly operation: string;
  readonly shape: string;
  readonly token: string | null;
  readonly tokenName: string | null;
  readonly address: string | null;
  readonly ageMs: number;
  readonly memoryBytes: number;
  readonly waitsFor: WaitReason | null;
  readonly holdsBack: "vacuum" | null;
  readonly pinnedVersion: string | null;
  readonly isWrite: boolean;
}

/** The oldest version that the watches of each owner pin. The database takes these pins for watches that lag. */
export type WatchPins = ReadonlyMap<string, number>;

/** The preference with which a client declares that a watch waits for a lock. */
const lockPreference = /(?:^|,)\s*lock-wait\s*(?:,|$)/i;

export function kindOf({ activity, works, isInFlight }: Running): RunningKind {
  if (activity instanceof CursorActivity) return "cursor";
  const { awaited } = activity.resources;
  if (awaited !== undefined) return awaited === "lock" ? "lock" : "poll";
  if (isInFlight) return "request";
  if (!works.some(({ kind }) => kind === "watch")) return "stream";
  return lockPreference.test(activity.header("prefer") ?? "") ? "lock" : "watch";
}

/** Returns the name of the token of an activity; empty without one. */
export function tokenNameOf({ caller }: Activity): string {
  return caller.made?.name ?? caller.id;
}

export function viewOf(
  running: Running,
  { id, nowMs, watchPins }: {
    readonly id: string;
    readonly nowMs: number;
    readonly watchPins: WatchPins;
  },
): RunningView {
  const { activity } = running;
  const pin = pinOf(running, watchPins);
  return {
    id,
    kind: kindOf(running),
    token: activity.caller.id || null,
    tokenName: tokenNameOf(activity) || null,
    address: activity.clientAddress() || null,
    ageMs: Math.round(nowMs - activity.startedAtMs),
    holdsBack: pin === undefined ? null : "vacuum",
    pinnedVersion: pin === undefined ? null : timeText(pin),
    ...activity instanceof CursorActivity ? cursorView(activity) : requestView(activity, running),
  };
}

/** Tells whether work only waits for an event. There is often much of it, and it is old, so it is listed last. */
export function isIdle(kind: RunningKind, hasPin: boolean): boolean {
  return !hasPin && (kind === "watch" || kind === "poll" || kind === "lock");
}

/** Returns the version that an activity keeps from being vacuumed, if any. */
export function pinOf(running: Running, watchPins: WatchPins): number | undefined {
  const { activity } = running;
  if (activity instanceof CursorActivity) return activity.facts.version;
  const isLagging = kindOf(running) === "watch" && waitsForClient(running);
  return isLagging ? watchPins.get(activity.owner) : activity.pinnedVersion;
}

function cursorView({ operation, facts: { shape } }: CursorActivity) {
  const memoryBytes = openSizes.cursor;
  const waitsFor = "client";
  return { port: "http", operation, shape, memoryBytes, waitsFor, isWrite: false } as const;
}

function requestView(exchange: Exchange, running: Running) {
  const { route, resources } = exchange;
  const isEtcd = route?.operation.startsWith("etcd") === true;
  const isKvConnect = route?.operation.endsWith("Kv") === true;
  const bufferedBytes = running.works.reduce((sum, work) => sum + (work.bufferedBytes ?? 0), 0);
  return {
    port: isEtcd ? "etcd" : isKvConnect ? "kv_connect" : "http",
    operation: route?.operation ?? "",
    shape: shapeTextOf(exchange),
    memoryBytes: Math.round(resources.heldBytes + bufferedBytes),
    waitsFor: waitOf(exchange, running),
    isWrite: isWrite(exchange),
  } as const;
}

function waitOf(exchange: Exchange, running: Running): WaitReason | null {
  const { resources } = exchange;
  if (running.isQueued) return "admission";
  if (resources.waitsForMemory) return "memory";
  if (exchange.isForwarding) return "node";
  if (resources.awaited !== undefined) return resources.awaited;
  if (waitsForClient(running)) return "client";
  const kind = kindOf(running);
  if (kind === "watch") return "change";
  if (kind === "lock") return "lock";
  return running.isInFlight && isWrite(exchange) && exchange.touched ? "commit" : null;
}

/** Bodies and streams have a time limit only while it is the client's turn. */
function waitsForClient({ works }: Running): boolean {
  return works.some(({ endsAtMs }) => endsAtMs !== Infinity);
}

function isWrite({ isRead, hasOnlyRead }: Exchange): boolean {
  return !isRead && !hasOnlyRead;
}
