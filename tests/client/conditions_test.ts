import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { connect } from "../../client/mod.ts";

const version = "0".repeat(20);
const invalid = { code: "invalid", message: /^Cannot use / };

Deno.test("a condition that a call cannot honor is an error each time, and nothing changes", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const queue = db.queue("jobs");
  await db.set("k", 1);
  await queue.add(1);
  const [item] = await queue.take({ limit: 1 });
  await using lease = await db.lease("1m");
  const before = await db.list({}).toArray();
  const conditions = [{ ifVersion: null }, { fence: lease }, { if_match: version }, { NX: true }];
  for (const given of [...conditions, ...conditions, version] as never[]) {
    const calls = [
      db.add("k", 1, given),
      db.min("k", 0, given),
      db.append("k", "1", given),
      db.touch("k", "1s", given),
      db.deleteAll({ prefix: "k" }, given),
      db.count({}, given),
      db.atomic().delete("k").commit(given),
      db.transaction((tx) => void tx.delete("k"), given),
      db.transaction((tx) => void tx.set("k", 2, given)),
      db.lock("l", () => db.delete("k"), given),
      queue.add(2, given),
      queue.ack(item, given),
      lease.revoke(given),
    ];
    await Promise.all(calls.map((call) => rejects(call, invalid)));
    throws(() => db.atomic().set("k", 2, given), invalid);
    throws(() => db.atomic().enqueue(queue, 2, given), invalid);
  }
  await rejects(db.set("k", 2, { fence: lease } as never), /call fence\(\)/);
  await rejects(db.revert("k", version, { where: ["a"] } as never), invalid);
  await rejects(db.deleteAll({ prefix: "" }, { limit: 1 } as never), invalid);
  await rejects(db.deleteAll({ prefix: "", limit: 1 } as never), invalid);
  await rejects(queue.redrive({ jobId: "a" } as never), invalid);
  deepEqual(await db.list({}).toArray(), before);
  equal(await db.add("k", 1, { ifVersion: undefined } as never), 2);
});
