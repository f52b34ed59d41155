import { deepEqual, equal } from "node:assert/strict";
import { harness } from "../../../support/server/harness.ts";

Deno.test("A write is admitted as of the end of its body, so a slow upload does not count as latency", async () => {
  const { servers, clock, send } = harness();
  const admittedAtMs: number[] = [];
  for (const { admission } of servers) {
    const admit = admission.admit.bind(admission);
    admission.admit = (applicant, workload, sizeBytes, nowMs) => {
      admittedAtMs.push(nowMs - applicant.startedAtMs);
      return admit(applicant, workload, sizeBytes, nowMs);
    };
  }
  const reading = Promise.withResolvers<ReadableStreamDefaultController<Uint8Array>>();
  const body = new ReadableStream<Uint8Array>(
    { pull: (one) => reading.resolve(one) },
    { highWaterMark: 0 },
  );
  const response = send("PUT", "/v1/kv/a", { body, headers: { "content-length": "1" } });
  const controller = await reading.promise;
  clock.advance(700);
  controller.enqueue(new Uint8Array(1));
  controller.close();
  equal((await response).status, 200);
  deepEqual(admittedAtMs, [700]);
});
