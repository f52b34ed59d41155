// A read that merges many shards receives about as many bytes of values as it returns.
import { deepEqual, equal, ok } from "node:assert/strict";
import { HolderCalls } from "../../../../sharding/router/holder_calls.ts";
import type { PastWrite, WritePosition } from "../../../../sharding/shard/api/past_writes.ts";
import type { Conflict } from "../../../../sharding/shard/conflicts/conflicts.ts";
import { sumBy } from "../../../../storage/env/mod.ts";
import { ConflictingCluster } from "../../../support/sharding/conflicting_cluster.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { keys } from "../../resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  settle,
  unplacedCluster,
  watchAt,
} from "../../router/placed_cluster.ts";

const shardCount = 16;
const valueBytes = 40_000;
/** Every fourth value is small, so that deferred values alternate with others. */
const textOf = (key: string, round: number): string =>
  `${key}.${round}`.padEnd((keys.indexOf(key) + round) % 4 === 0 ? 10 : valueBytes, "x");
const decoded = (value?: { readonly bytes: Uint8Array }): string | undefined =>
  value && new TextDecoder().decode(value.bytes);

function bytesIn(data: unknown): number {
  if (data instanceof Uint8Array) return data.length;
  return typeof data === "object" && data !== null ? sumBy(Object.values(data), bytesIn) : 0;
}

/** Counts the bytes that shards return: in calls, or as copies of large values. */
function meter(): Disposable & { take(): number } {
  const { ask } = HolderCalls.prototype;
  const { slice } = Uint8Array.prototype;
  let [askedBytes, copiedBytes] = [0, 0];
  HolderCalls.prototype.ask = async function (this: HolderCalls, ...call: Parameters<typeof ask>) {
    const answer = await ask.apply(this, call);
    askedBytes += bytesIn(answer);
    return answer;
  } as typeof ask;
  Uint8Array.prototype.slice = function (this: Uint8Array, start, end) {
    const copy = slice.call(this, start, end);
    if (copy.length >= valueBytes) copiedBytes += copy.length;
    return copy;
  };
  return {
    take() {
      const sizeBytes = askedBytes || copiedBytes;
      askedBytes = copiedBytes = 0;
      return sizeBytes;
    },
    [Symbol.dispose](): void {
      HolderCalls.prototype.ask = ask;
      Reflect.deleteProperty(Uint8Array.prototype, "slice");
    },
  };
}

for (const layout of ["local", "placed"]) {
  Deno.test(`pages over ${layout} shards read only the values that they return`, async (test) => {
    await using cluster = await unplacedCluster({ shardCount, segmentSizeBytes: 4_194_304 });
    if (layout === "placed") await settle(cluster, { kind: "rebalance", replicaCount: 1 });
    const member = cluster.member();
    const { node: { database }, scheduler } = member;
    const east = new ConflictingCluster(database, () => member.soon);
    const sizeBytesMax = 3 * valueBytes;
    let after = 0;
    for (const round of [0, 1, 2]) {
      for (const key of keys) {
        const version = await commit(cluster, putText(key, textOf(key, round)));
        if (round === 0) after = version;
      }
    }
    using received = meter();
    const page = async <Page>(read: Promise<Page>): Promise<Page> => {
      const found = await scheduler.until(read);
      const [receivedBytes, returnedBytes] = [received.take(), bytesIn(found)];
      ok(returnedBytes <= sizeBytesMax + 2 * valueBytes, `${returnedBytes} bytes returned`);
      ok(
        receivedBytes <= returnedBytes + valueBytes,
        `${receivedBytes} for ${returnedBytes} bytes`,
      );
      return found;
    };

    await test.step("lists", async () => {
      const listed: (string | undefined)[] = [];
      for (let [start, hasMore] = ["", true]; hasMore;) {
        const found = await page(
          database.scan({ start }, { ...member.soon, limit: 99, sizeBytesMax }),
        );
        listed.push(...found.entries.map(decoded));
        [start, hasMore] = [`${found.entries.at(-1)?.key}\0`, found.hasMore];
      }
      deepEqual(listed, keys.map((key) => textOf(key, 2)));
    });

    await test.step("past writes", async () => {
      const writes: PastWrite[] = [];
      let from: WritePosition | undefined;
      do {
        const request = { range: {}, after, from, limit: 999, sizeBytesMax };
        const found = await page(database.read("writes", request, member.soon));
        for (const [at, { key, base }] of found.writes.entries()) {
          equal(decoded(base), found.writes[at - 1]?.key === key ? undefined : textOf(key, 0));
        }
        writes.push(...found.writes);
        from = found.next;
      } while (from !== undefined);
      deepEqual(
        writes.map(({ value }) => decoded(value)),
        keys.flatMap((key) => [textOf(key, 2), textOf(key, 1)]),
      );
    });

    await test.step("conflicts", async () => {
      await scheduler.until(east.link());
      for (const key of keys) {
        await scheduler.until(east.put(key, textOf(key, 3)));
        await scheduler.until(east.arrive(key, "lost"));
      }
      received.take();
      const conflicts: Conflict[] = [];
      for (let hasMore = true; hasMore;) {
        const request = { range: {}, after: conflicts.at(-1), limit: 99, sizeBytesMax };
        const found = await page(database.read("conflicts", request, member.soon));
        conflicts.push(...found.conflicts);
        hasMore = found.hasMore;
      }
      deepEqual(
        conflicts.map(({ shown, lost }) => [decoded(shown.value), decoded(lost.value)]),
        keys.map((key) => [textOf(key, 3), "lost"]),
      );
    });
  });
}

Deno.test("reads of large values on placed shards take a share from each", async (test) => {
  await using cluster = await unplacedCluster({ shardCount, segmentSizeBytes: 4_194_304 });
  await settle(cluster, { kind: "rebalance", replicaCount: 1 });
  const member = cluster.member();
  const { node: { database }, scheduler } = member;
  const largeBytes = 1_000_000;
  const from = await commit(cluster, putText("first", ""));
  const versions: number[] = [];
  for (const key of keys) {
    versions.push(await commit(cluster, putText(key, key.padEnd(largeBytes))));
  }
  using received = meter();

  await test.step("a watch from the past discards few values", async () => {
    const watch = await watchAt(cluster, "a", { from });
    const events = await eventsThrough(cluster, watch, Math.max(...versions));
    watch.close();
    deepEqual(events.map(({ version }) => version), versions);
    ok(events.every(({ key, value }) => decoded(value) === key.padEnd(largeBytes)));
    ok(received.take() < 2.5 * keys.length * largeBytes);
  });

  await test.step("a transaction reads all values that fit, and names the first that does not", async () => {
    const run = (reads: readonly string[]) =>
      scheduler.until(database.run(transaction({ reads }), member.soon));
    const all = await run(["absent", ...keys, keys[0]]);
    ok(all.outcome === "committed");
    deepEqual(all.reads?.map((value) => decoded(value)?.trim()), [undefined, ...keys, keys[0]]);
    const reads = [...keys, ...keys];
    const excess = await run(reads);
    ok(excess.outcome === "invalid");
    equal(excess.key, reads[Math.floor(64 * 1_048_576 / largeBytes)]);
  });
});
