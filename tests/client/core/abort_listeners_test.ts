import { deepEqual, equal } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";
import { patient } from "../stand_ins.ts";

Deno.test("calls that share a signal hold one listener on it, and none once they end", async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const listeners = new Set<unknown>();
  const { addEventListener, removeEventListener } = signal;
  let countMax = 0;
  Object.assign(signal, {
    addEventListener(type: string, listener: () => void) {
      countMax = Math.max(countMax, listeners.add(listener).size);
      addEventListener.call(signal, type, listener);
    },
    removeEventListener(type: string, listener: () => void) {
      listeners.delete(listener);
      removeEventListener.call(signal, type, listener);
    },
  });
  const db = connect("http://test", { ...patient, fetch: memory() });
  const twelve = <Result>(call: (key: string) => Result) =>
    Array.from({ length: 12 }, (_, at) => call(`k/${at}`));
  await Promise.all([
    ...twelve((key) => db.set(key, 1, { signal })),
    ...twelve((prefix) => db.count({ prefix }, { signal })),
    ...twelve((name) => db.lock(name, () => {}, { signal })),
  ]);
  equal(listeners.size, 0);
  const watches = twelve((key) => Array.fromAsync(db.watch({ key }, { signal })).catch(String));
  await db.get("k/0");
  controller.abort("enough");
  deepEqual(await Promise.all(watches), twelve(() => "enough"));
  await db.close();
  equal(countMax, 1);
});
