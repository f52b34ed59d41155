/**
 * Requests that find the memory for responses used up by clients that do not read.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { Reservation } from "../../../../storage/env/mod.ts";
import { withFronts } from "../../../support/server/application.ts";
import { type Harness, harness, put } from "../../../support/server/harness.ts";
import { settled } from "../../../support/server/held_calls.ts";
import { add } from "../../../support/server/queue_client.ts";
import { residentSize } from "../../../support/resident_size.ts";

const memoryLimitBytes = 2 ** 30;

/** Sends a request on an HTTP/2 connection whose client reads nothing, and stays until the server stops. */
async function overHttp2(h: Harness, port: number, method: string, path: string) {
  const remoteAddr = { hostname: "127.0.0.1", port };
  const completed = new Promise<void>((resolve) =>
    h.closing.signal.addEventListener("abort", () => resolve())
  );
  const connection = { remoteAddr, completed, isHttp2: true };
  return await h.handle(new Request(`http://127.0.0.1${path}`, { method }), connection);
}

/** Lets half a second pass, and returns the responses that have begun. */
async function begun(h: Harness, sent: readonly Promise<Response>[]): Promise<Response[]> {
  const responses: Response[] = [];
  for (const one of sent) one.then((response) => responses.push(response));
  for (let turn = 0; turn < 25; turn++) await settled().then(() => h.clock.advance(20));
  return [...responses];
}

function fill(
  server: Harness["server"],
  name: "responses" | "http2_responses",
  owner: string,
): Reservation {
  const reservation = new Reservation(server.memory[name], owner);
  reservation.resize(reservation.pool.capacityBytes);
  return reservation;
}

for (const query of ["prefix=k", "prefix=k&where=n%3E0"]) {
  Deno.test(`medium pages that have waited do not all start once a little memory is free: ${query}`, async () => {
    using _size = residentSize(0);
    const h = harness({ memoryLimitBytes, answerSizeBytesInFlightMax: 2 ** 22 });
    await put(h, "k", JSON.stringify({ n: 1, text: "x".repeat(100_000) }), "application/json");
    using stalled = fill(h.server, "responses", "");
    const sent = Array.from({ length: 60 }, (_, at) => overHttp2(h, at, "GET", `/v1/kv?${query}`));
    equal((await begun(h, sent)).length, 0);
    stalled.resize(stalled.sizeBytes - 350_000);
    equal((await begun(h, sent)).length, 3);
    const reading = sent.map((one) => one.then((response) => response.json()));
    await begun(h, sent);
    for (const { entries } of await Promise.all(reading)) equal(entries.length, 1);
    equal(stalled.pool.usedBytes, stalled.sizeBytes);
  });
}

for (const [isStalled, workerCount] of [[false, 0], [true, 0], [true, 2]] as const) {
  Deno.test(
    `a take is served behind those of a ${
      isStalled ? "stalled" : "new"
    } connection, with ${workerCount} HTTP workers`,
    withFronts(workerCount, async () => {
      using _size = residentSize(0);
      const h = harness({ memoryLimitBytes });
      for (let count = 0; count < 16; count++) await add(h, "x".repeat(1_000_000));
      using _stalled = isStalled ? fill(h.server, "http2_responses", "127.0.0.1 1") : undefined;
      const take = (port: number) =>
        begun(h, [overHttp2(h, port, "POST", "/v1/queue/jobs/take?for=1h")]);
      let takenCount = 0;
      while (takenCount < 12 && (await take(1)).length > 0) takenCount++;
      equal(takenCount < 12, isStalled);
      equal((await take(2)).at(0)?.status, 200);
    }),
  );
}

Deno.test("the last page of a list keeps its version while it waits for memory", async () => {
  using _size = residentSize(0);
  const h = harness({ memoryLimitBytes, answerSizeBytesInFlightMax: 2 ** 20 });
  // The response is much larger than its keys and values.
  const operations = Array.from(
    { length: 900 },
    (_, at) => ({ op: "set", key: `k${at}`, value: 1 }),
  );
  await (await h.post("/v1/batch", { operations })).text();
  let pinCount = 0;
  const hold = h.database.hold.bind(h.database);
  h.database.hold = (...args) => {
    pinCount++;
    return hold(...args);
  };
  const { cursor } = await (await h.send("GET", "/v1/kv?prefix=k&limit=1")).json();
  using stalled = fill(h.server, "responses", "");
  const sent = [overHttp2(h, 1, "GET", `/v1/kv?cursor=${cursor}&limit=1000`)];
  await begun(h, sent);
  ok(stalled.pool.hasWaiters);
  const pinCountBefore = pinCount;
  stalled.resize(0);
  const [page] = await begun(h, sent);
  equal((await page.json()).entries.length, 899);
  equal(pinCount, pinCountBefore);
});
