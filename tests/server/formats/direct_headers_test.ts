import { deepEqual, equal } from "node:assert/strict";
import { DirectHeaders, type HeaderList } from "../../../server/formats/direct_headers.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("DirectHeaders behaves like Headers, and leaves shared fields unchanged", async () => {
  const names = ["a", "b", "ab"];
  const field = fc.tuple(fc.constantFrom(...names), fc.constantFrom("", "1", "2"));
  const change = fc.tuple(fc.constantFrom("append", "set", "delete"), field);
  await fc.assert(fc.property(fc.array(field), fc.array(change), (given: HeaderList, changes) => {
    const copy = structuredClone(given);
    const [ours, standard] = [new DirectHeaders([...given]), new Headers(given)];
    for (const [method, [name, value]] of changes) {
      for (const headers of [ours, standard]) headers[method](name, value);
    }
    for (const name of names) {
      equal(ours.get(name), standard.get(name));
      equal(ours.has(name), standard.has(name));
    }
    deepEqual([...new Headers([...ours])], [...standard]);
    deepEqual(given, copy);
  }));
});
