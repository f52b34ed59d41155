import { deepEqual, equal } from "node:assert/strict";
import { type AnkyloError, connect } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { unstorageDriver } from "../../client/unstorage.ts";
import { runWithPackages } from "./package_run.ts";

Deno.test("unstorageDriver() serves the storages of unstorage", () =>
  runWithPackages("unstorage_suite.ts"));

Deno.test("unstorageDriver() keeps behind its prefix", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const driver = unstorageDriver(db, "files/");
  await driver.clear();
  await driver.setItem("a:b", "1");
  equal(await db.get("files/a:b"), "1");
  deepEqual(await driver.getKeys("a:"), ["a:b"]);
  await driver.removeItem("a:b");
  equal(await driver.getItem("a:b"), null);
});

Deno.test("unstorageDriver() reports each failure of a watch, and retries while that can help", async () => {
  const deletion = (key: string) => `event: delete\nid: 1\ndata: {"key":"p/${key}"}\n\n`;
  const responses = [
    new Response(`${deletion("a")}${deletion("b")}event: reset\ndata: {"reason":"vacuumed"}\n\n`),
    Response.json({ code: "unauthorized" }, { status: 401 }),
  ];
  const seen: string[] = [];
  const fetch = () =>
    seen.length === 0
      ? Promise.reject(new TypeError("refused"))
      : Promise.resolve(responses.shift() as Response);
  await using db = connect("http://test", { fetch, timeout: "5ms" });
  const ended = Promise.withResolvers<void>();
  const onError = (error: unknown) => {
    seen.push((error as AnkyloError).code ?? "listener");
    if (seen.includes("denied")) ended.resolve();
  };
  const stop = unstorageDriver(db, "p/", { onError }).watch((_, key) => {
    if (key === "a") throw new Error("A bug in the listener");
    seen.push(key);
  });
  await ended.promise;
  stop();
  deepEqual(seen, ["unavailable", "listener", "b", "gone", "denied"]);
});
