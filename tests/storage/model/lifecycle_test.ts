import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { StorageError } from "../../../storage/model/errors.ts";
import { Lifecycle, repeated } from "../../../storage/model/lifecycle.ts";

Deno.test("Lifecycle refuses work after close(), and resolves progress", async () => {
  const lifecycle = new Lifecycle();
  lifecycle.check();
  const { progress } = lifecycle;
  lifecycle.close();
  await progress;
  throws(() => lifecycle.check(), { code: "closed", message: /it was closed/ });
});

Deno.test("Lifecycle.fail() reports the failure and keeps its reason through a close", () => {
  const failures: unknown[] = [];
  const lifecycle = new Lifecycle();
  lifecycle.onFailure = (error) => failures.push(error);
  const failure = new Error("planned");
  lifecycle.fail(failure);
  lifecycle.close();
  deepEqual(failures, [failure]);
  throws(() => lifecycle.check(), { code: "closed", message: /it has failed: planned/ });
});

Deno.test("repeated() keeps all that a failure says", () => {
  const failure = new StorageError("version_vacuumed", "Cannot read", { oldestVersion: 7 });
  const again = repeated(failure);
  const { code, message, oldestVersion, cause } = again;
  ok(again !== failure && cause === failure);
  equal([code, message, oldestVersion].join(), "version_vacuumed,Cannot read,7");
});
