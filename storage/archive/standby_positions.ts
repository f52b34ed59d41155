/**
 * The positions that standbys publish in the archive, so that expiry keeps what they have yet to replay.
 *
 * ```
 * standby/<cluster id>-<time>-<timeline>-<position>-<held or current>     an empty object
 * ```
 *
 * @module
 */
import type { ObjectStore } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** How far a standby has replayed. */
export interface StandbyPosition {
  readonly clusterId: string;
  readonly publishedAt: number;
  readonly timeline: string;
  readonly position: number;
  /** True if a delay or a pause holds it back. */
  readonly isHeld: boolean;
}

const folder = "standby/";
const namePattern = /^standby\/(\w+)-([\dT.]+)-(.+)-([\dT.]+)-(held|current)$/;

/** Replaces the position of a standby. @throws {ArchiveError} */
export async function putStandbyPosition(
  store: ObjectStore,
  { clusterId, publishedAt, timeline, position, isHeld }: StandbyPosition,
): Promise<void> {
  const parts = [clusterId, versionName(publishedAt), timeline, versionName(position)];
  const name = `${folder}${parts.join("-")}-${isHeld ? "held" : "current"}`;
  await store.put(name, new Uint8Array());
  // A stale listing may lack the new object, so the previous one stays.
  const others = (await namesOf(store, clusterId)).filter((other) => other < name);
  for (const other of others.slice(0, -1)) await store.delete(other);
}

/** Removes the positions of a standby. @throws {ArchiveError} */
export async function deleteStandbyPosition(store: ObjectStore, clusterId: string): Promise<void> {
  for (const name of await namesOf(store, clusterId)) await store.delete(name);
}

/** Returns the last position of each standby. @throws {ArchiveError} */
export async function standbyPositions(store: ObjectStore): Promise<readonly StandbyPosition[]> {
  const last = new Map<string, StandbyPosition>();
  for (const { name } of await store.list(folder)) {
    const match = namePattern.exec(name);
    if (match === null) continue;
    const [, clusterId, time, timeline, version, mode] = match;
    const [publishedAt, position] = [time, version].map(parseVersionName);
    last.set(clusterId, { clusterId, publishedAt, timeline, position, isHeld: mode === "held" });
  }
  return [...last.values()];
}

async function namesOf(store: ObjectStore, clusterId: string): Promise<readonly string[]> {
  const names = (await store.list(folder)).map(({ name }) => name);
  return names.filter((name) => name.startsWith(`${folder}${clusterId}-`));
}
