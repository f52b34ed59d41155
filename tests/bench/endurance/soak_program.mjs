// The soak's Node.js application. It prints a line of JSON for each call: its duration, and its error if it failed.
import { deepEqual } from "node:assert/strict";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

const { connect } = await import(process.argv[2]);
const open = () => connect(process.env.ANKYLO_URL.split(","), { token: process.env.ANKYLO_TOKEN });
const db = open();
const jobs = db.queue("shop/jobs");
const report = (line) => process.stdout.write(`${JSON.stringify(line)}\n`);

/** Repeats a call at a fixed rate, and does not catch up after a slow one. */
async function every(periodMs, name, call) {
  for (;;) {
    const startMs = performance.now();
    const error = await call().then(() => undefined, (error) => `Node.js ${name}: ${error}`);
    const ms = performance.now() - startMs;
    report({ ms, error });
    await sleep(Math.max(0, periodMs - ms));
  }
}

async function document() {
  const key = `shop/cart/${randomUUID()}`;
  const value = { customer: randomInt(500), total: randomInt(10_000), notes: key.repeat(10) };
  await db.set(key, value, { ttl: "5m" });
  deepEqual(await db.get(key), value);
}

/** Enough bytes to fill the caches, and for the log to reach its size limit, within the first half hour. */
async function attachment() {
  const key = `shop/attachment/${randomUUID()}`;
  await db.set(key, new Uint8Array(randomBytes(100_000)), { ttl: "1m" });
}

function query() {
  return db.page(
    { prefix: "shop/cart/" },
    { where: [["customer", "=", randomInt(500)]], limit: 10 },
  );
}

async function watchWithNewClient() {
  const visitor = open();
  try {
    const key = `shop/visit/${randomUUID()}`;
    const from = await visitor.set(key, "arrived", { ttl: "1m" });
    await db.set(key, "greeted", { ttl: "1m" });
    for await (const change of visitor.watch({ key }, { from })) {
      deepEqual(change.value, "greeted");
      break;
    }
  } finally {
    await visitor.close();
  }
}

function lock() {
  return db.lock("billing", (held) => db.atomic().fence(held).add("shop/invoices", 1).commit());
}

const worker = jobs.work((job) => db.atomic().add("shop/revenue", job.value).ack(job).commit(), {
  concurrency: 4,
  onError: (error) => report({ ms: 0, error: `Node.js worker: ${error}` }),
});
await db.mirror({ prefix: "shop/visit/" });
await Promise.all([
  worker.done,
  every(50, "document", document),
  every(250, "attachment", attachment),
  every(100, "query", query),
  every(250, "job", () => jobs.addJob(1, { jobId: randomUUID() })),
  every(1_000, "lock", lock),
  every(1_000, "watch", watchWithNewClient),
]);
