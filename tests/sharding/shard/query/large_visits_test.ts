import { deepEqual, equal, ok } from "node:assert/strict";
import { mock } from "node:test";
import { documentInSteps, valuesInSteps } from "../../../../sharding/shard/documents/fields.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { Reservation } from "../../../../storage/env/mod.ts";
import { fetchOf } from "../../../support/server/cluster_client.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";

Deno.test("concurrent queries have one large document parsed at a time", async () => {
  await using cluster = await loneNode(1, { segmentSizeBytes: 1_048_576 });
  const { scheduler } = cluster.member();
  const send = fetchOf(cluster);
  const body = JSON.stringify({ pad: "x".repeat(100_000), n: 1 });
  const headers = { "content-type": "application/json" };
  await scheduler.until(send("http://localhost/v1/kv/a", { method: "PUT", headers, body }));

  const events: string[] = [];
  const spy = mock.method(
    JSON,
    "parse",
    new Proxy(JSON.parse, {
      apply(parse, self, [text]): unknown {
        if (text !== body) return parse.call(self, text);
        events.push("parse");
        // The query pauses before it reads the elements of an array.
        const get = (): number => events.at(-1) === "use" ? 1 : events.push("use");
        return { n: Object.defineProperty([], 0, { get }) };
      },
    }),
  );
  using _ = {
    [Symbol.dispose](): void {
      spy.mock.restore();
      delete simulation.takesRareWay;
    },
  };
  simulation.takesRareWay = (point) => point === "apply_interrupted";
  const responses = await scheduler.until(
    Promise.all([1, 2, 3].map(() => send("http://localhost/v1/kv?where=n>0&keys_only"))),
  );
  for (const response of responses) equal((await response.json()).entries.length, 1);
  deepEqual(events, ["parse", "use", "parse", "use", "parse", "use"]);
});

Deno.test("nothing pauses between parsing a document and reading a field outside its arrays", () => {
  const bytes = new TextEncoder().encode('{"at":{"n":1},"items":[{"n":2}]}');
  const parsing = documentInSteps(bytes, "json");
  const spy = mock.method(JSON, "parse");
  let step = parsing.next();
  while (spy.mock.callCount() === 0 && !step.done) step = parsing.next();
  spy.mock.restore();
  ok(step.done);
  deepEqual(valuesInSteps(["at", "n"], "", step.value).next(), { done: true, value: [1] });
  equal(valuesInSteps(["items", "n"], "", step.value).next().done, false);
});

Deno.test("a query reserves memory for a round before it examines a second large document", async () => {
  await using cluster = await loneNode(1, { segmentSizeBytes: 4_194_304 });
  const { scheduler } = cluster.member();
  const send = fetchOf(cluster);
  const body = JSON.stringify({ pad: "x".repeat(600_000), n: 1 });
  const headers = { "content-type": "application/json" };
  for (const key of "abc") {
    await scheduler.until(send(`http://localhost/v1/kv/${key}`, { method: "PUT", headers, body }));
  }
  const events: string[] = [];
  const { parse } = JSON;
  const { tryGrow } = Reservation.prototype;
  using _ = { [Symbol.dispose]: (): void => mock.restoreAll() };
  mock.method(JSON, "parse", (text: string) => {
    if (text === body) events.push("parse");
    return parse(text);
  });
  mock.method(Reservation.prototype, "tryGrow", function (this: Reservation, sizeBytes: number) {
    if (sizeBytes >= 4_194_304) events.push("reserve");
    return tryGrow.call(this, sizeBytes);
  });
  const response = await scheduler.until(send("http://localhost/v1/kv?where=n>0&keys_only"));
  equal((await response.json()).entries.length, 3);
  deepEqual(events.slice(0, 3), ["parse", "reserve", "parse"]);
});
