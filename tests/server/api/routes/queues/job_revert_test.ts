import { deepEqual, equal } from "node:assert/strict";
import { itemName } from "../../../../../server/queues/formats/queue_item.ts";
import { withConflicts } from "../../../../support/server/conflicting_app.ts";

Deno.test("taking the lost write of a job's old key is refused while the job exists", () =>
  withConflicts(async ({ east, send }) => {
    const [oldKey, newKey] = [0, 1].map((tryCount) =>
      `k/${itemName({ due: 1 + tryCount, serial: "0000abcd", tryCount })}`
    );
    await east.put(oldKey, "payload");
    await send("DELETE", `/v1/kv/${oldKey}`);
    await east.put(newKey, "payload");
    await east.arrive(oldKey, "payload");
    const [{ id }] = (await send("GET", "/v1/conflicts")).body.conflicts;
    const take = () => send("POST", `/v1/conflicts/${id}`, { take: "lost" });

    const { status, body } = await take();
    deepEqual([status, body.reason], [409, "job_exists"]);
    await send("DELETE", `/v1/kv/${newKey}`);
    equal((await take()).status, 200);
    equal((await send("GET", `/v1/kv/${oldKey}`)).body, "payload");
  }));
