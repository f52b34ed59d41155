import { deepEqual, equal, ok } from "node:assert/strict";
import { versionMax } from "../../../../storage/mod.ts";
import { drain } from "../../../support/storage/engine_fixture.ts";
import { digestOf, keyCount, largeEntries, openFollower } from "./large_entries.ts";

type Follower = Awaited<ReturnType<typeof openFollower>>;

/** The trees that release ca9cb042 builds from the same log, each entry in one turn. */
const released = [[false, "892ea379c4bab6be"], [true, "0b4dc5ded215864e"]] as const;

/** Returns what readers can observe. They do not read locked keys above the closed version. */
function viewOf({ replica, engine }: Follower) {
  const { closedVersion, appliedIndex, catalog, locks } = replica;
  const version = locks.size > 0 ? closedVersion : versionMax;
  const keys = ["a/0", "a/b0", "a/c0", "u/0"].map((key) =>
    locks.isWritten(key) || [
      engine.get(`k${key}`, versionMax)?.version,
      [...engine.versions(`k${key}`, versionMax)].length,
    ]
  );
  const listed = drain(engine.cursor({ start: "ka/0", end: "ka/2", version }));
  return { closedVersion, appliedIndex, catalog, keys, listed, lockCount: locks.keyCount };
}

// Guarantee: CON-2
Deno.test("An entry that is applied in slices is invisible until its end, and has the same effects", async () => {
  for (const [isShared, digest] of released) {
    await using follower = await openFollower(isShared);
    for (const entry of largeEntries) {
      const before = viewOf(follower);
      let pauseCount = 0;
      for (
        const _ of follower.replica.applyInSlices(entry, {
          isSliceOver: () => true,
          wantsResults: true,
        })
      ) {
        deepEqual(viewOf(follower), before);
        pauseCount++;
      }
      ok(pauseCount >= keyCount - 1, `entry ${entry.index} can pause after each indexed key`);
    }
    equal(digestOf(follower.engine), digest);
  }
});

Deno.test("An entry that is abandoned between two slices is rolled back", async () => {
  await using follower = await openFollower(true);
  const { replica, engine } = follower;
  for (const entry of largeEntries) {
    const before = [viewOf(follower), digestOf(engine)];
    await engine.flush();
    const sizeBytes = engine.memtableSizeBytes;
    for (const _ of replica.applyInSlices(entry, { isSliceOver: () => true, wantsResults: true })) {
      if (engine.memtableSizeBytes > sizeBytes + 2_000) break;
    }
    deepEqual([viewOf(follower), digestOf(engine)], before);
    replica.apply(entry);
  }
  equal(digestOf(engine), released[1][1]);
});

Deno.test("A flush, a new watch and a lock waiter between two slices get the whole entry", async () => {
  await using follower = await openFollower(true);
  const { replica, engine } = follower;
  for (const entry of largeEntries.slice(0, 3)) replica.apply(entry);
  const slices = replica.applyInSlices(largeEntries[3], {
    isSliceOver: () => true,
    wantsResults: true,
  });
  // The locks of the first command are released by then.
  for (let count = 0; count < 2 * keyCount; count++) ok(!slices.next().done);
  const flushed = engine.flush();
  const unlocked = replica.locks.whenChanged();
  let changeCount = 0;
  replica.observe({
    wantsChanges: true,
    applied: ({ changes }) => void (changeCount = changes.length),
    restored: () => {},
    damaged: () => {},
  });
  for (const wait of slices) equal(wait, undefined);
  await Promise.all([flushed, unlocked]);
  deepEqual([engine.durableIndex, changeCount], [4, 2 * keyCount]);
});
