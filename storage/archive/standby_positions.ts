/**
 * The positions that standbys publish in the archive, so that expiry keeps what they have yet to replay.
 *
 * ```
 * standby/<cluster id>-<time>-<timeline>-<position>-<held or current>     the peer protocol, in decimal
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

/** The peer protocol that all members of a standby use. */
export interface StandbyProtocol extends Pick<StandbyPosition, "clusterId" | "publishedAt"> {
  /** Null for release 0.4.0, whose objects are empty. */
  readonly protocol: number | null;
}

/** A standby or another cluster that has written nothing for this long is taken to be gone. */
export const silenceMicrosMax: number = 7 * 86_400_000_000;

const folder = "standby/";
const namePattern = /^standby\/(\w+)-([\dT.]+)-(.+)-([\dT.]+)-(held|current)$/;

/** Replaces the position of a standby. @throws {ArchiveError} */
export async function putStandbyPosition(
  store: ObjectStore,
  standby: StandbyPosition & { readonly protocol?: number },
): Promise<void> {
  const name = nameOf(standby);
  await store.put(name, new TextEncoder().encode(String(standby.protocol ?? "")));
  // A stale listing may lack the new object, so the previous one stays.
  const others = (await namesOf(store, standby.clusterId)).filter((other) => other < name);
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

/** Returns the protocol of each standby that is not gone. @throws {ArchiveError} */
export async function standbyProtocols(
  store: ObjectStore,
  nowMicros: number,
): Promise<readonly StandbyProtocol[]> {
  const standbys = (await standbyPositions(store))
    .filter(({ publishedAt }) => nowMicros - publishedAt < silenceMicrosMax);
  return await Promise.all(standbys.map(async (standby) => {
    const text = new TextDecoder().decode(await store.get(nameOf(standby)));
    return { ...standby, protocol: Number(text) || null };
  }));
}

function nameOf({ clusterId, publishedAt, timeline, position, isHeld }: StandbyPosition): string {
  const parts = [clusterId, versionName(publishedAt), timeline, versionName(position)];
  return `${folder}${parts.join("-")}-${isHeld ? "held" : "current"}`;
}

async function namesOf(store: ObjectStore, clusterId: string): Promise<readonly string[]> {
  const names = (await store.list(folder)).map(({ name }) => name);
  return names.filter((name) => name.startsWith(`${folder}${clusterId}-`));
}
