/**
 * Reads the retirements of root tokens from an archive. They are never rolled back with the data.
 *
 * @module
 */
import { getMetadata, ifIntact, type ObjectStore, timelineNames } from "../../../storage/mod.ts";
import {
  type Configuration,
  mergedRetirements,
  type RetiredToken,
} from "../../../sharding/backup/mod.ts";
import { lastSnapshots } from "../policy/inheritance.ts";

/** Returns the retirements of all timelines, and those of some snapshots that were read already. @throws {ArchiveError} */
export async function readRetirements(
  store: ObjectStore,
  known: readonly (Configuration | undefined)[] = [],
): Promise<readonly RetiredToken[] | undefined> {
  const snapshots = [...known];
  for (const timeline of await timelineNames(store)) {
    for (const { name } of await lastSnapshots(store, timeline)) {
      snapshots.push(await ifIntact(getMetadata<Configuration>(store, name)));
    }
  }
  return retirementsIn(snapshots);
}

/** Returns the retirements in some snapshots, or undefined if there is none. */
export function retirementsIn(
  snapshots: readonly (Configuration | undefined)[],
): readonly RetiredToken[] | undefined {
  // An object without a checksum is accepted as it is, so its shape is checked here.
  const tokens = snapshots.flatMap((snapshot) => snapshot?.retiredTokens ?? []).filter((token) =>
    [token?.id, token?.name, token?.fingerprint, token?.fingerprintKey]
      .every((text) => typeof text === "string")
  );
  return mergedRetirements(undefined, tokens);
}
