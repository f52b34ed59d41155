/**
 * The entries that a small tenant's queries read, planning included, against those of root.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { BlockCursor } from "../../../../../storage/sstable/block_reader.ts";
import { Filter } from "../../../../../sharding/shard/documents/filter.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { isLongRun } from "../../../../support/share.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";

const queriesOf = (late: number): string[] => [
  "where=state=1&where=city=7&limit=20",
  "where=city=7&where=at>=10&limit=20",
  "where=state=1&order=-at&limit=20",
  "where=state=1&order=-at&limit=200",
  "where=city=7&order=-at&limit=20",
  "where=era=0&order=-at&limit=20",
  "where=era=3&order=-at&limit=20",
  "where=era=9&order=-at&limit=20",
  "where=era<8&order=-at&limit=20",
  "where=plain=1&order=-at&limit=20",
  "where=plain=-1&order=-at&limit=20",
  "order=state&limit=20",
  "where=(city=7 or era=3)&count_only",
  `where=at>${late}&count_only`,
  `where=at<${late}&count_only`,
  `where=at>${late}&limit=20`,
  "where=era=3&where=state=1&count_only",
  "where=era>=2&where=city<10&count_only",
  "where=era>=2&where=state=1&count_only",
];

/** Counts the calls of a method. */
class CallCount<Name extends string> implements Disposable {
  count = 0;
  readonly #restore: () => void;

  constructor(owner: Record<Name, (...args: never[]) => unknown>, name: Name) {
    const method = owner[name];
    const note = () => this.count++;
    owner[name] = function (...args) {
      note();
      return method.apply(this, args);
    };
    this.#restore = () => owner[name] = method;
  }

  [Symbol.dispose](): void {
    this.#restore();
  }
}

const sizes = [[3_000, 1], ...isLongRun ? [[3_000, 100_000], [1_000, 1], [200, 1]] : []];
for (const [keyCount, firstNumber] of sizes) {
  Deno.test(`a tenant with ${keyCount} keys from user/${firstNumber} reads about as much as root`, async () => {
    await using served = new ServedCluster(await loneNode());
    const { cluster } = served;
    await createIndexes(cluster, "t/*/user/", "at", "state", "city", "era");
    await served.grant("north", { "t/north/": "write" });
    const userOf = (at: number) => (
      { at, state: at % 2, plain: at % 3, city: at % 51, era: Math.floor(10 * at / keyCount) }
    );
    for (let first = 0; first < keyCount; first += 100) {
      const numbers = Array.from({ length: 100 }, (_, at) => first + at);
      await putAll(cluster, numbers.map((at) => [`t/north/user/${firstNumber + at}`, userOf(at)]));
    }
    const { node, scheduler } = cluster.member();
    // In a table, the entries by which root estimates are counted too.
    await scheduler.until(node.flush());
    await scheduler.until(node.analyze(""));
    const workOf = async (token: string, query: string) => {
      const path = `/v1/kv?prefix=t/north/user/&${query.replaceAll(" ", "%20")}`;
      using forward = new CallCount(BlockCursor.prototype, "next");
      using backward = new CallCount(BlockCursor.prototype, "previous");
      using tested = new CallCount(Filter.prototype, "takesValue");
      const { status, body: { entries, count } } = await served.send(token, { path });
      equal(status, 200);
      const readCount = forward.count + backward.count + tested.count;
      const { body: { plan, examined } } = await served.send(token, { path: `${path}&explain` });
      return { result: { entries, count }, work: { plan, examined, readCount } };
    };
    const costlier = [];
    for (const query of queriesOf(0.9 * keyCount)) {
      const [root, own] = [await workOf("root", query), await workOf("north", query)];
      deepEqual(own.result, root.result);
      ok(own.work.readCount > 0);
      if (
        own.work.examined > root.work.examined ||
        own.work.readCount > 1.5 * root.work.readCount + 500
      ) costlier.push({ query, root: root.work, own: own.work });
    }
    deepEqual(costlier, []);
  });
}
