import { deepEqual, equal } from "node:assert/strict";
import {
  deletionQuestion,
  keyActions,
} from "../../../../../server/api/dashboard/core/key_actions.js";

const value = { op: "set", versionstamp: "1", contentType: "text/plain", value: "a" };

Deno.test("Delete asks first only if Undo may be unable to reverse it", () => {
  const asks = (fields: object, retentionMs: number | null = 600_000): boolean =>
    deletionQuestion("k", { current: { ...value, ...fields }, retentionMs }) !== undefined;
  const expiresAt = "2100-01-01T00:00:00Z";
  deepEqual([asks({}), asks({}, 8_000), asks({}, null), asks({ expiresAt })], Array(4).fill(false));
  const risky = [
    asks({}, 0),
    asks({ lease: "7" }),
    asks({ expiresAt, value: "held by a" }),
    asks({ contentType: "application/x-ankylo-job" }),
  ];
  deepEqual(risky, Array(4).fill(true));
});

Deno.test("Undo is offered while the old value is retained, and repeats as the same request", async () => {
  const current = { ...value, time: "2020-01-01T00:00:00Z", expiresAt: "2100-01-01T00:00:00Z" };
  const requests: unknown[] = [];
  const send = (path: string, options: object) => {
    requests.push({ path, ...options });
    return Promise.resolve({ versionstamp: "2" });
  };
  const remove = (retentionMs: number) => keyActions({ name: "k", current, retentionMs }).remove;
  equal((await remove(0)(send)).undo, undefined);
  await (await remove(600_000)(send)).undo(send);
  deepEqual(requests.at(-1), {
    path: "/v1/history/k",
    json: { revertTo: "1", keepTtl: true, keepLease: undefined },
    onlyIf: null,
  });
});
