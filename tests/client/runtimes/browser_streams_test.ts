import { deepEqual } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";

Deno.test("six open watches cause a warning in a browser only", async () => {
  const store = memory();
  const codes: string[] = [];
  await using db = connect("http://test", {
    onWarning: ({ code }) => codes.push(code),
    fetch: async (url, init) =>
      Object.defineProperty(await store(url, init), "url", { value: url }),
  });
  const open = async (length: number) => {
    const mirrors = await Promise.all(Array.from({ length }, () => db.mirror({})));
    await Promise.all(mirrors.map((mirror) => mirror.close()));
  };
  await open(6);
  Object.assign(globalThis, { origin: "http://page" });
  using _ = { [Symbol.dispose]: () => void Reflect.deleteProperty(globalThis, "origin") };
  await open(5);
  await open(5);
  deepEqual(codes, []);
  await open(6);
  deepEqual(codes, ["connections_exhausted"]);
});
