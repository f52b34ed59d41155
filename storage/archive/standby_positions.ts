/**
 * The objects with which standbys register in an archive. They are all that a primary knows of its standbys: expiry
 * keeps what those have yet to replay, `ankylo status` lists them, and an upgrade checks their protocol.
 *
 * ```
 * standby/<cluster id>-<time>-<timeline>-<position>-<held or current>
 * ```
 *
 * Objects are immutable, so a standby writes a new one each time, and its newest counts. The position is in the name,
 * so expiry needs only a listing.
 *
 * @module
 */
import { getMetadata, putMetadata } from "./metadata_object.ts";
import { ifIntact, type ObjectStore } from "./object_store.ts";
import { promotionsOf } from "./promotion_records.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** The name of a registration: how far a standby has replayed. */
export interface StandbyPosition {
  readonly clusterId: string;
  /** The time of the registration, in microseconds on the standby's clock. */
  readonly publishedAt: number;
  readonly timeline: string;
  /** The version up to which the standby has replayed the timeline. */
  readonly position: number;
  /** True if the replay is delayed or paused. */
  readonly isHeld: boolean;
}

/** The content of a registration. Both fields are null for release 0.4.0, whose objects are empty. */
export interface StandbyDetails {
  /** The peer protocol that all members of the standby use. */
  readonly protocol: number | null;
  /** The URL of one of the standby's nodes. */
  readonly url: string | null;
}

/** The newest registration of a standby. */
export type RegisteredStandby = StandbyPosition & StandbyDetails;

/** A standby or another cluster that has written nothing for this long is considered gone. */
export const silenceMicrosMax: number = 7 * 86_400_000_000;

const folder = "standby/";
const namePattern = /^standby\/(\w+)-([\dT.]+)-(.+)-([\dT.]+)-(held|current)$/;

/** Adds a registration, and returns its name. @throws {ArchiveError} */
export async function putStandbyPosition(
  store: ObjectStore,
  { protocol, url, ...position }: StandbyPosition & Partial<StandbyDetails>,
): Promise<string> {
  const name = nameOf(position);
  await putMetadata(store, name, { protocol, url });
  return name;
}

/** Lists the names of one standby's registrations, oldest first. @throws {ArchiveError} */
export async function registrationNames(store: ObjectStore, clusterId: string): Promise<string[]> {
  const names = (await store.list(folder)).map(({ name }) => name);
  return names.filter((name) => name.startsWith(`${folder}${clusterId}-`));
}

/** Returns the newest position of each standby. @throws {ArchiveError} */
export async function standbyPositions(store: ObjectStore): Promise<readonly StandbyPosition[]> {
  const newest = new Map<string, StandbyPosition>();
  for (const { name } of await store.list(folder)) {
    const match = namePattern.exec(name);
    if (match === null) continue;
    const [, clusterId, time, timeline, version, mode] = match;
    const [publishedAt, position] = [time, version].map(parseVersionName);
    newest.set(clusterId, { clusterId, publishedAt, timeline, position, isHeld: mode === "held" });
  }
  return [...newest.values()];
}

/** Reads the registrations of the standbys that are neither gone nor promoted. @throws {ArchiveError} */
export async function registeredStandbys(
  store: ObjectStore,
  nowMicros: number,
): Promise<readonly RegisteredStandby[]> {
  const standbys: RegisteredStandby[] = [];
  for (const position of await standbyPositions(store)) {
    if (nowMicros - position.publishedAt >= silenceMicrosMax) continue;
    const [details, promotions] = await Promise.all([
      ifIntact(getMetadata<StandbyDetails>(store, nameOf(position))),
      promotionsOf(store, position.timeline),
    ]);
    // A promoted standby may have failed to withdraw its registration.
    if (promotions.some(({ successorId }) => successorId === position.clusterId)) continue;
    standbys.push({ ...position, protocol: details?.protocol ?? null, url: details?.url ?? null });
  }
  return standbys;
}

function nameOf({ clusterId, publishedAt, timeline, position, isHeld }: StandbyPosition): string {
  const parts = [clusterId, versionName(publishedAt), timeline, versionName(position)];
  return `${folder}${parts.join("-")}-${isHeld ? "held" : "current"}`;
}
