import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { setImmediate } from "node:timers";
import { serialize } from "node:v8";
import {
  type RequestIdentity,
  ShardError,
  type ShardErrorCode,
} from "../../../../server/node/mod.ts";
import { parseItemName } from "../../../../server/queues/formats/queue_item.ts";
import { harness, idleNode } from "../../../support/server/harness.ts";
import { accessToken, call, entriesOf, message, textKey, withKv } from "./kv_client.ts";

const sumOfNumber = (key: string, n: number) =>
  ({ type: "sum", key: [key], value: n }) as unknown as Deno.KvMutation;

Deno.test("atomic_write applies mutations in their order, several to one key too", async () => {
  await withKv(async (kv) => {
    const { versionstamp } = await kv.atomic().set(["n"], new Deno.KvU64(5n)).sum(["n"], 2n)
      .max(["n"], 10n).sum(["n"], 1n).min(["n"], 20n).set(["gone"], 1).delete(["gone"])
      .mutate(sumOfNumber("number", 2), sumOfNumber("number", 0.5)).commit() as Deno.KvCommitResult;
    deepEqual(await entriesOf(kv), [[["n"], new Deno.KvU64(11n)], [["number"], 2.5]]);
    equal((await kv.get(["n"])).versionstamp, versionstamp);
  });
});

Deno.test("atomic_write does nothing if one mutation does not fit, and says why", async () => {
  await withKv(async (kv) => {
    await kv.set(["text"], "x");
    const commit = () => kv.atomic().set(["a"], 1).delete(["text"]).sum(["text"], 1n).commit();
    equal((await commit()).ok, true, "the key is gone by then");
    await kv.atomic().delete(["a"]).set(["text"], "x").commit();
    const reason = /Failed to perform 'sum' mutation on a non-U64 value in the database/;
    await rejects(() => kv.atomic().set(["a"], 1).sum(["text"], 1n).commit(), reason);
    deepEqual(await entriesOf(kv), [[["text"], "x"]]);
  });
});

Deno.test("atomic_write keeps a sum within its bounds, and names types that do not mix", async () => {
  await withKv(async (kv, { url }) => {
    const sum = (key: string, n: unknown, ...more: [number, number | Uint8Array][]) => {
      const operand = message([1, serialize(n)], [2, 1]);
      const mutation = message([1, textKey(key)], [2, operand], [3, 3], ...more);
      return call(url, "atomic_write", message([2, mutation]));
    };
    for (const as of [Number, BigInt]) {
      await kv.set(["n"], as(5));
      const bounds: [number, Uint8Array][] = [[5, serialize(as(0))], [6, serialize(as(10))]];
      for (const [n, clamped] of [[20, 10], [-20, 0]]) {
        match(await sum("n", as(n), ...bounds), /^400 .* would exceed its range limit$/);
        match(await sum("n", as(n), ...bounds, [7, 1]), /^200 0801/);
        equal((await kv.get(["n"])).value, as(clamped));
      }
    }
    await kv.set(["u"], new Deno.KvU64(2n ** 64n - 1n));
    equal(await sum("u", 1), "400 Cannot sum KvU64 with Number");
    match(await sum("u", 3n), /^200 0801/);
    deepEqual((await kv.get(["u"])).value, new Deno.KvU64(2n));
  });
});

Deno.test("atomic_write checks versions, and names the checks that failed", async () => {
  await withKv(async (kv, { url }) => {
    const { versionstamp } = await kv.set(["a"], 1);
    const [known, absent] = [{ key: ["a"], versionstamp }, { key: ["b"], versionstamp: null }];
    equal((await kv.atomic().check(known, absent).set(["b"], 1).commit()).ok, true);
    equal((await kv.atomic().check(known, absent).set(["b"], 2).commit()).ok, false);
    const check = (key: string, stamp: string) =>
      [1, message([1, textKey(key)], [2, stamp])] as const;
    const zeros = "\0".repeat(10);
    const checks = [check("c", zeros), check("a", zeros), check("c", ""), check("b", "")];
    equal(await call(url, "atomic_write", message(...checks)), "200 080222020103");
    equal(await call(url, "atomic_write", message(check("a", "x"))), "400 Invalid versionstamp");
  });
});

Deno.test("atomic_write commits nothing too, with a new versionstamp", async () => {
  await withKv(async (kv) => {
    const first = await kv.atomic().commit() as Deno.KvCommitResult;
    const second = await kv.atomic().commit() as Deno.KvCommitResult;
    equal(second.versionstamp > first.versionstamp, true);
  });
});

Deno.test("atomic_write gives keys the versionstamp of their commit, over several shards", async () => {
  await withKv(async (kv) => {
    const operation = kv.atomic();
    const logs = ["a", "b", "c", "d", "e"];
    for (const log of logs) operation.set([log, kv.commitVersionstamp()], log);
    const { versionstamp } = await operation.commit() as Deno.KvCommitResult;
    for (const log of logs) equal((await kv.get([log, versionstamp])).value, log);
    deepEqual(await entriesOf(kv), logs.map((log) => [[log, versionstamp], log]));
  }, { flags: { shards: 4 } });
});

Deno.test("atomic_write lets values expire to the millisecond, and a later write clears it", async () => {
  await withKv(async (kv, { url }) => {
    const expiryOf = async (name: string) => {
      const response = await fetch(`${url}/v1/kv/%02${name}%00`);
      await response.body?.cancel();
      return response.headers.get("ankylo-expires-at");
    };
    const expireIn = 3_600_000;
    const startMs = Date.now();
    await kv.atomic().set(["a"], 1, { expireIn }).set(["u"], new Deno.KvU64(1n), { expireIn })
      .commit();
    const lateMs = Date.parse(await expiryOf("a") ?? "") - startMs - expireIn;
    equal(lateMs >= 0 && lateMs < 60_000, true, `${lateMs} ms late`);
    await kv.atomic().set(["a"], 1).sum(["u"], 1n).commit();
    deepEqual([await expiryOf("a"), await expiryOf("u")], [null, null]);
    const value = message([1, "x"], [2, 3]);
    const past = message([2, message([1, textKey("a")], [2, value], [3, 1], [4, 5])]);
    match(await call(url, "atomic_write", past), /^200 0801/);
    equal((await kv.get(["a"])).value, null);
  });
});

Deno.test("atomic_write refuses what is beyond Deno's limits, in its words", async () => {
  await withKv(async (_kv, { url }) => {
    const check = message([1, textKey("a")]);
    const set = (sizeBytes: number, key = textKey("a")) =>
      message([1, key], [2, message([1, new Uint8Array(sizeBytes)], [2, 3])], [3, 1]);
    const keyOf = (sizeBytes: number) => "\x02".padEnd(sizeBytes - 1, "x") + "\0";
    const write = (field: number, parts: readonly Uint8Array[]) =>
      call(url, "atomic_write", message(...parts.map((part) => [field, part] as const)));
    const refused: [string, number, Uint8Array[]][] = [
      ["Too many checks (max 100)", 1, Array(101).fill(check)],
      ["Too many mutations (max 1000)", 2, Array(1_001).fill(set(1))],
      ["Key too large for write (max 2048 bytes)", 2, [set(1, keyOf(2_049))]],
      ["Key cannot be empty", 2, [set(1, "")]],
      ["Value too large (max 65536 bytes)", 2, [set(65_537)]],
      ["Total mutation size too large (max 819200 bytes)", 2, Array(13).fill(set(65_000))],
      ["Total key size too large (max 81920 bytes)", 2, Array(41).fill(set(1, keyOf(2_000)))],
      ["Invalid key: it is not a list of key parts", 2, [set(1, "greeting")]],
      ["Enqueue payload too large (max 65536 bytes)", 3, [message([1, new Uint8Array(65_537)])]],
      ["Invalid backoffSchedule, max 10 intervals allowed", 3, [message([4, "x".repeat(11)])]],
      ["Invalid backoffSchedule, interval max is 3600000", 3, [message([4, 3_600_001])]],
      ["Key cannot be empty", 3, [message([3, ""])]],
      ["Invalid mutation: there is no type 7", 2, [message(
        [1, textKey("a")],
        [2, message([2, 3])],
        [3, 7],
      )]],
    ];
    for (const [text, field, parts] of refused) equal(await write(field, parts), `400 ${text}`);
    match(await write(2, Array(12).fill(set(65_536))), /^200 0801/);
    const remove = message([1, keyOf(500)], [2, message([2, 3])], [3, 2]);
    match(await write(2, Array(1_000).fill(remove)), /^200 0801/);
    match(await write(2, [set(1, keyOf(2_048))]), /^200 0801/);
  });
});

Deno.test("atomic_write puts messages into a queue with its commit or not at all, and tries them by schedule", async () => {
  const h = harness();
  const write = async (...fields: [number, Uint8Array][]) => {
    const response = await h.send("POST", "/db/shop/v2/atomic_write", { body: message(...fields) });
    return (await response.bytes()).toHex().slice(0, 4);
  };
  const take = async () => {
    const answer = await h.send("POST", "/v1/queue/db/shop/messages/take?for=5s");
    return answer.status === 200 ? await answer.json() : undefined;
  };
  const lost = textKey("lost");
  const enqueue = message([1, "first"], [3, lost], [4, 200]);
  const later = message([1, "later"], [2, h.clock.wallMicros() / 1_000 + 60_000]);
  const failing = message([1, textKey("a")], [2, "\x01".repeat(10)]);
  equal(await write([1, failing], [3, enqueue]), "0802");
  equal(await take(), undefined);
  equal(await write([3, later], [3, enqueue]), "0801");
  const { id, valueBase64, contentType, tries } = await take();
  deepEqual([atob(valueBase64), contentType, tries], ["first", "application/x-deno-v8", 1]);
  h.clock.advance(4_000);
  const keep = (id: string) => h.send("PUT", `/v1/queue/db/shop/messages/${id}?for=5s`);
  const kept = await keep(id);
  equal(kept.status, 200);
  equal((await keep(id)).status, 404, "it has another id now");
  h.clock.advance(5_100);
  equal(await take(), undefined, "the pause of its schedule is not over");
  h.clock.advance(200);
  equal((await take()).tries, 2);
  h.clock.advance(5_100);
  equal(await take(), undefined);
  const answer = await h.send("GET", `/v1/kv/db/shop/${encodeURIComponent(lost)}`);
  equal(await answer.text(), "first");
  h.clock.advance(60_000);
  equal(atob((await take()).valueBase64), "later");
  // It has no schedule of its own.
  for (const [index, pauseMs] of [100, 1_000, 5_000, 30_000, 60_000].entries()) {
    h.clock.advance(5_000 + pauseMs - 10);
    equal(await take(), undefined);
    h.clock.advance(20);
    equal((await take())?.tries, index + 2);
  }
});

Deno.test("atomic_write finds out what became of a commit before it answers", async () => {
  const { app, clock, database } = harness();
  const asked: (RequestIdentity | undefined)[] = [];
  const run = database.run.bind(database);
  database.run = async (command, options) => {
    asked.push(options.request);
    if (asked.length === 3) throw new ShardError("no_leader", "The election takes long");
    const result = await run(command, options);
    if (asked.length === 1) throw new ShardError("outcome_unknown", "The leader is gone");
    // That says nothing of the first attempt.
    if (asked.length === 2) throw new ShardError("no_leader", "The election takes long");
    return result;
  };
  const body = message([2, message([1, textKey("a")], [2, message([1, "x"], [2, 3])], [3, 1])]);
  let isAnswered = false;
  const answering = Promise.resolve(app.request("/v2/atomic_write", { method: "POST", body }))
    .finally(() => isAnswered = true);
  while (!isAnswered) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(50);
  }
  equal((await answering).status, 200);
  deepEqual(asked, Array(4).fill(asked[0]));
});

Deno.test("atomic_write never reports a commit in doubt as refused", async () => {
  for (const refusal of ["read_only", "standby"] as const) {
    const { app, clock, database } = harness();
    let count = 0;
    database.run = () =>
      Promise.reject(new ShardError(count++ === 0 ? "outcome_unknown" : refusal, "Fenced"));
    const answering = app.request("/v2/atomic_write", { method: "POST" });
    while (count < 2) {
      await new Promise((resolve) => setImmediate(resolve));
      clock.advance(50);
    }
    const response = await answering;
    equal(Math.floor(response.status / 100), 4);
    equal((await response.text()).includes("may have been applied"), true);
  }
});

Deno.test("atomic_write says that a standby takes no writes, and any other trouble is 5xx", async () => {
  const { app, database } = harness();
  const write = async (code: ShardErrorCode) => {
    database.failure = new ShardError(code, "Cannot write now");
    const response = await app.request("/v2/atomic_write", { method: "POST" });
    return `${response.status} ${(await response.bytes()).toHex()}`;
  };
  equal(await write("standby"), "200 0805");
  const text = new TextEncoder().encode("Cannot write now").toHex();
  for (const code of ["overloaded", "no_leader", "upgrading"] as const) {
    equal(await write(code), `503 ${text}`);
  }
});

Deno.test("atomic_write does a commit once that comes again with its Idempotency-Key", async () => {
  await withKv(async (kv, { url }) => {
    const value = message([1, "\x01\0\0\0\0\0\0\0"], [2, 2]);
    const body = message([2, message([1, textKey("n")], [2, value], [3, 3])]);
    const headers = { authorization: "Bearer x", "idempotency-key": "one" };
    const answers = [1, 2].map(async () => {
      const response = await fetch(`${url}/v2/atomic_write`, { method: "POST", body, headers });
      return (await response.bytes()).toHex();
    });
    const [first, second] = await Promise.all(answers);
    equal(first, second);
    deepEqual((await kv.get(["n"])).value, new Deno.KvU64(1n));
  });
});

Deno.test("atomic_write sends a message once that comes again with its Idempotency-Key", async () => {
  await withKv(async (_kv, { url }) => {
    const body = message([3, message([1, "x"])]);
    const send = async (name: string) => {
      const headers = { "idempotency-key": name };
      const response = await fetch(`${url}/v2/atomic_write`, { method: "POST", body, headers });
      return (await response.bytes()).toHex();
    };
    equal(await send("one"), await send("one"));
    await send("two");
    const { count } = await (await fetch(`${url}/v1/kv?prefix=&count_only=true`)).json();
    equal(count, 2);
  }, { flags: { shards: 4 } });
});

Deno.test("atomic_write refuses a small body that would take much memory", async () => {
  const h = harness();
  const write = async (body: Uint8Array<ArrayBuffer>) => {
    const response = await h.send("POST", "/v2/atomic_write", { body });
    return `${response.status} ${await response.text()}`;
  };
  const many = (count: number, value: string) => message(...Array(count).fill([3, value]));
  match(await write(many(5_000, "")), /^400 .* more than 4096 fields/);
  match(await write(message([3, message([4, new Uint8Array(5_000)])])), /^400 .* 4096 fields/);
  match(await write(message([3, many(11, textKey("a"))])), /^400 Too many keysIfUndelivered/);
  match(await write(message([3, many(10, textKey("a"))])), /^200/);
  match(await write(new Uint8Array(2_097_153)), /^413/);
});

Deno.test("atomic_write counts expiries and delays by the clocks of the cluster, not by its own", async () => {
  for (const offsetMs of [-3_600_000, 3_600_000]) {
    const node = idleNode();
    const { app, clock, database } = harness({}, node);
    const nowMs = Math.floor(clock.wallMicros() / 1_000) + offsetMs;
    node.agreedMicros = () => nowMs * 1_000;
    const versionNow = nowMs * 1_000 + 7;
    Object.defineProperty(database, "versionNow", { value: versionNow });
    const times: (number | undefined)[] = [];
    const run = database.run.bind(database);
    database.run = (command, options) => {
      for (const one of command.kind === "transaction" ? command.mutations : []) {
        if (one.op !== "set") continue;
        times.push(one.value.ttlMicros ?? parseItemName(one.key.replace(/.*\//s, ""))?.due);
      }
      return run(command, options);
    };
    const value = message([1, "x"], [2, 3]);
    const set = message([1, textKey("a")], [2, value], [3, 1], [4, nowMs + 5]);
    const body = message([2, set], [3, message([1, "x"], [2, nowMs + 9])]);
    equal((await app.request("/v2/atomic_write", { method: "POST", body })).status, 200);
    deepEqual(times, [5_000, versionNow + 9_000]);
  }
});

Deno.test("atomic_write throws for a second holder of a unique value", async () => {
  await withKv(async (kv, { url }) => {
    const headers = { authorization: `Bearer ${accessToken}`, "content-type": "application/json" };
    const declare = async () => {
      const init = { method: "PUT", headers, body: '{"unique":true}' };
      return await (await fetch(`${url}/v1/admin/indexes?prefix=&fields=mail`, init)).json();
    };
    while ((await declare()).state !== "ready");
    await kv.set(["user", 1], { mail: "x" });
    await rejects(() => kv.atomic().set(["user", 2], { mail: "x" }).commit(), /has the same mail/);
    await kv.atomic().set(["user", 2], { mail: "x" }).delete(["user", 1]).commit();
    deepEqual(await entriesOf(kv), [[["user", 2], { mail: "x" }]]);
  });
});
