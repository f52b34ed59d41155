/**
 * Small etcd calls beside those that wait for memory, a leader, a shard or a commit, in virtual time.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { Reservation } from "../../../../storage/env/mod.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { residentSize } from "../../../support/resident_size.ts";
import { prefix, toJson } from "./gateway_client.ts";
import { openPorts, type SimPort } from "./sim_port.ts";

type EtcdCall = readonly [method: string, body: object];

const tokens = ["same", "other"].map((name) => ({ name, token: name }));
const put = { key: "small/1", value: "v" };
const range = prefix("small/");
const smallCalls = {
  put: ["put", put],
  get: ["range", { key: put.key }],
  range: ["range", range],
  transaction: ["txn", { success: [{ request_range: range }, { request_put: put }] }],
  delete: ["deleterange", { ...prefix("absent/"), prev_kv: true }],
} as const satisfies Record<string, EtcdCall>;

async function openPort(): Promise<SimPort> {
  const api = { tokens, memoryLimitBytes: 2 ** 29 };
  return (await openPorts(simWorld(), 1, { api }))[0];
}

async function send(port: SimPort, [method, body]: EtcdCall, token = "same"): Promise<number> {
  const response = await port.post(`/v3/kv/${method}`, toJson(body), { token });
  await response.bytes();
  return response.status;
}

async function serveAll(
  port: SimPort,
  calls: Record<string, EtcdCall> = smallCalls,
): Promise<void> {
  const { scheduler, clock } = port.member;
  for (const { token } of tokens) {
    for (const [name, call] of Object.entries(calls)) {
      const startMs = clock.monotonicMs();
      equal(await scheduler.until(send(port, call, token)), 200, name);
      ok(clock.monotonicMs() - startMs < 200, `${name} with the ${token} token has waited`);
    }
  }
}

/** Holds up the database calls of some requests, and no later ones. */
async function holdUp(
  port: SimPort,
  method: "fresh" | "get" | "scan" | "run",
  calls: EtcdCall[],
): Promise<AsyncDisposable> {
  const { scheduler, node: { database } } = port.member;
  const real = database[method];
  const { promise, resolve } = Promise.withResolvers<void>();
  let heldCount = 0;
  Reflect.set(database, method, async (...args: unknown[]) => {
    heldCount++;
    await promise;
    return await Reflect.apply(real, database, args);
  });
  const sent = calls.map((call) => send(port, call));
  await scheduler.run(100);
  ok(heldCount > 0);
  Reflect.set(database, method, real);
  return {
    async [Symbol.asyncDispose]() {
      resolve();
      deepEqual(new Set(await scheduler.until(Promise.all(sent))), new Set([200]));
    },
  };
}

for (const name of ["uploads", "work", "responses"] as const) {
  Deno.test(`etcd: small calls are served while large ones fill the pool ${name}, and wait for it`, async () => {
    using _size = residentSize(0);
    const port = await openPort();
    const pool = port.server.memory[name];
    using running = new Reservation(pool, "same");
    running.resize(pool.capacityBytes);
    const waiting = new Reservation(pool, "same");
    const growing = waiting.grow(pool.capacityBytes, { deadlineMs: Infinity });
    await serveAll(port);
    waiting.resize(0);
    equal(await growing, false);
  });
}

for (
  const [name, method] of [
    ["get", "get"],
    ["range", "fresh"],
    ["range", "scan"],
    ["put", "run"],
    ["transaction", "fresh"],
    ["transaction", "run"],
  ] as const
) {
  Deno.test(`etcd: a ${name} that waits in ${method}() holds no memory, and delays no other call`, async () => {
    using _size = residentSize(0);
    const port = await openPort();
    await using _waiting = await holdUp(port, method, Array(8).fill(smallCalls[name]));
    deepEqual(
      Object.entries(port.server.memory).flatMap(([name, pool]) => pool.usedBytes > 0 ? name : []),
      [],
    );
    await serveAll(port);
  });
}

Deno.test("etcd: serializable reads do not queue behind calls that wait for a leader", async () => {
  using _size = residentSize(0);
  const port = await openPort();
  const callsOf = (request_range: object): Record<string, EtcdCall> => ({
    range: ["range", request_range],
    transaction: ["txn", { success: [{ request_range }] }],
  });
  await using _waiting = await holdUp(
    port,
    "fresh",
    Array(150).fill(Object.values(callsOf(range))).flat(),
  );
  ok(port.server.admission.queued().queuedCount > 0);
  await serveAll(port, callsOf({ ...range, serializable: true }));
});
