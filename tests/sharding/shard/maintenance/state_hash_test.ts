import { deepEqual, equal, notDeepEqual, rejects } from "node:assert/strict";
import { hashState } from "../../../../sharding/shard/maintenance/state_hash.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { setLinks } from "../../../server/backup/linked_history.ts";
import { putText } from "../../../support/sharding/entry_building.ts";

/** A clock by which every look at it takes a millisecond. */
class SlowClock extends SystemClock {
  #nowMs = 0;

  override monotonicMs(): number {
    return this.#nowMs++;
  }
}

const clock = new SlowClock();

function hash(driven: DrivenReplica, options: { version?: number; isWanted?: boolean } = {}) {
  const { replica } = driven;
  return hashState({
    store: replica.store,
    clock,
    version: options.version ?? replica.lastVersion,
    deadlineMs: Infinity,
    pauseMs: 0,
    isWanted: () => options.isWanted ?? true,
    hold: () => replica.hold({ kind: "read", owner: "test" }),
  });
}

function driven(): DrivenReplica {
  return new DrivenReplica(new SetClock(), undefined, { retentionMs: 60_000 });
}

Deno.test("hashState() is the same for the same keys, versions and values", async () => {
  const left = driven();
  const right = driven();
  for (const replica of [left, right]) replica.run(putText("a", "1"), putText("b", "2"));
  deepEqual(await hash(left), await hash(right));
  equal((await hash(left)).keyCount, 2);
});

Deno.test("hashState() tells a value, a type, a key, a version and an expiry apart", async () => {
  const hashes = [];
  const value = { bytes: new Uint8Array(1), contentType: "" };
  for (
    const command of [
      putText("a", "1"),
      putText("a", "2"),
      putText("a", "1", "text/html"),
      putText("b", "1"),
      { kind: "put", key: "a", value } as const,
      { kind: "put", key: "a", value: { ...value, ttlMicros: 9_000_000 } } as const,
    ]
  ) {
    const replica = driven();
    replica.run(command);
    hashes.push((await hash(replica)).sum);
  }
  const later = driven();
  later.clock.micros++;
  later.run(putText("a", "1"));
  hashes.push((await hash(later)).sum);
  equal(new Set(hashes).size, hashes.length);
});

Deno.test("hashState() is of one version, whatever came later", async () => {
  const replica = driven();
  replica.run(putText("a", "1"));
  const version = replica.replica.lastVersion;
  const before = await hash(replica);
  replica.run(putText("a", "2"), { kind: "delete", key: "b" });
  deepEqual(await hash(replica, { version }), before);
  notDeepEqual(await hash(replica), before);
});

Deno.test("hashState() gives way while it goes over many keys, and ends where it is not wanted", async () => {
  const replica = driven();
  for (let count = 0; count < 6_000; count++) {
    replica.run(putText(`key ${count}`, "x".repeat(40)));
  }
  equal((await hash(replica)).keyCount, 6_000);
  await rejects(hash(replica, { isWanted: false }), { code: "stopped" });
});

Deno.test("hashState() of several shards adds up to that of one", async () => {
  const all = driven();
  const shards = [driven(), driven()];
  let version = 0;
  for (let count = 0; count < 200; count++) {
    version += 1_000;
    const command = putText(`key ${count}`, String(count));
    for (const replica of [all, shards[count % 2]]) {
      replica.clock.micros = version;
      replica.run(command);
    }
  }
  const [left, right] = await Promise.all(shards.map((shard) => hash(shard, { version })));
  const { keyCount, sum } = await hash(all, { version });
  equal(keyCount, left.keyCount + right.keyCount);
  equal(sum, (left.sum + right.sum) % 2 ** 52);
});

Deno.test("hashState() has entries of links in its sum, and not among its keys", async () => {
  const hashes = [];
  for (const byte of [1, 2]) {
    const replica = driven();
    replica.run(setLinks());
    const states = [{ name: "s", before: 0, bytes: Uint8Array.of(byte) }];
    const settingsVersion = replica.replica.lastVersion;
    replica.run({ kind: "link", settingsVersion, states, changes: [] });
    hashes.push(await hash(replica));
  }
  deepEqual(hashes.map(({ keyCount }) => keyCount), [0, 0]);
  notDeepEqual(hashes[0], hashes[1]);
});
