/**
 * Runs on Node, Deno and Bun, against the server of `http/pools_test.ts`. The arguments are a case and the URL.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import process from "node:process";
import { connect } from "../../client/mod.ts";

const [name, url] = process.argv.slice(2);
const db = connect(url, { routing: false, timeout: "2m", token: "secret\n" });
const times = <Result>(length: number, run: (at: number) => Promise<Result>): Promise<Result[]> =>
  Promise.all(Array.from({ length }, (_, at) => run(at)));

if (name === "silence") {
  // The second round silences the connections that have replaced the first ones.
  for (let round = 0; round < 2; round++) {
    await times(20, () => db.count({ prefix: "gather" }));
    await db.count({ prefix: "silence" });
    deepEqual(await Promise.all([db.get("key"), db.count({ prefix: "polls" })]), ["value", 0]);
  }
  equal(await db.count({ prefix: "moved" }), 0);
} else {
  const ending = new AbortController();
  const { signal } = ending;
  const held: Promise<unknown>[] = [];
  // More of each than the streams of a connection, and than Bun's concurrent requests.
  for (let count = 10; count <= 270; count += 10) {
    await times(10, (at) =>
      new Promise((onReady) => {
        held.push(db.watch({ key: "key" }, { signal, onReady })[Symbol.asyncIterator]().next());
        held.push(db.queue(`q${count + at}`).take({ wait: "5m", signal }));
      }));
    while (await db.count({ prefix: "polls" }) < count);
  }
  equal(await db.get("key"), "value");
  ending.abort();
  await Promise.allSettled(held);
}
await db.close();
process.stdout.write("ok\n");
