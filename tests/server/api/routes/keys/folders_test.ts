import { deepEqual, equal } from "node:assert/strict";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";

const keys = [
  ...["a", "b/", "b/1", "b/2/x", "c"],
  ...Array.from({ length: 100 }, (_, index) => `d/${String(index).padStart(3, "0")}`),
  ...["d0", "e//f", "z/ü/1", "z/ü/2"],
];

async function filled(): Promise<Harness> {
  const h = harness();
  for (const key of keys) await put(h, encodeURI(key), "1");
  return h;
}

interface Shown {
  readonly folders: readonly { readonly prefix: string }[];
  readonly entries: readonly { readonly key: string; readonly versionstamp: string }[];
  readonly next: string | null;
}

async function read(h: Harness, query: string): Promise<Shown> {
  const response = await h.send("GET", `/v1/kv?delimiter=/&${query}`);
  equal(response.status, 200);
  return await response.json();
}

const names = ({ folders, entries }: Shown) => [
  folders.map(({ prefix }) => prefix),
  entries.map(({ key }) => key),
];

Deno.test("GET /v1/kv?delimiter= has each folder once, and the keys beside them", async () => {
  const h = await filled();
  deepEqual(names(await read(h, "")), [["b/", "d/", "e/", "z/"], ["a", "c", "d0"]]);
  deepEqual(names(await read(h, "prefix=b/")), [["b/2/"], ["b/", "b/1"]]);
  deepEqual(names(await read(h, "prefix=e/")), [["e//"], []]);
  deepEqual(names(await read(h, "prefix=z/")), [["z/ü/"], []]);
  deepEqual(names(await read(h, "prefix=d/"))[1].length, 100);
  deepEqual(names(await read(h, "end=c")), [["b/"], ["a"]]);
});

Deno.test("GET /v1/kv?delimiter= goes on at `next`, without a gap or a repetition", async () => {
  const h = await filled();
  for (const prefix of ["", "d/", "z/%C3%BC/"]) {
    const whole = names(await read(h, `prefix=${prefix}&limit=1000`));
    const found: string[][] = [[], []];
    let start: string | null = "";
    for (let turn = 0; start !== null; turn++) {
      const page: Shown = await read(h, `prefix=${prefix}&limit=3${start && `&start=${start}`}`);
      names(page).forEach((some, place) => found[place].push(...some));
      start = page.next;
      equal(turn < 50, true);
    }
    deepEqual(found, whole);
  }
});

Deno.test("GET /v1/kv?delimiter= shows the past, and refuses what does not go with it", async () => {
  const h = harness();
  const before = await put(h, "old/1", "1");
  h.clock.advance(10);
  await h.send("DELETE", "/v1/kv/old/1");
  deepEqual(names(await read(h, "")), [[], []]);
  deepEqual(names(await read(h, `at=${before}`)), [["old/"], []]);
  for (const query of ["count_only", "reverse", "cursor=x"]) {
    const response = await h.send("GET", `/v1/kv?delimiter=/&${query}`);
    equal((await problem(response, 400, "invalid_request")).parameter, "delimiter");
  }
  await problem(await h.send("GET", "/v1/kv?delimiter="), 400, "invalid_request");
});

Deno.test("GET /v1/kv?delimiter=&tuples groups Deno KV keys by their next part", async () => {
  const h = harness();
  const part = "\x02a/b\0";
  for (const key of [part, `${part}&`, `${part}'&`, `db/x/${part}&`]) {
    await put(h, encodeURIComponent(key), "1");
  }
  deepEqual(names(await read(h, "tuples")), [[part, "db/"], [part]]);
  deepEqual(names(await read(h, "tuples&prefix=db/x/")), [[`db/x/${part}`], []]);
  deepEqual(names(await read(h, `tuples&prefix=${encodeURIComponent(part)}`)), [
    [`${part}'`],
    [part, `${part}&`],
  ]);
  equal((await (await h.send("GET", "/v1/kv?tuples")).json()).code, "invalid_request");
});

Deno.test("GET /v1/kv?delimiter=/&colons also ends folders at colons", async () => {
  const h = harness();
  const sessions = Array.from({ length: 40 }, (_, at) => `session:${at}`);
  const time = "log/2027-01-09T13:00:00";
  for (
    const key of [...sessions, "session", "session;", "a/b:c", "a:b/c", time, "u:http://x:1/y"]
  ) {
    await put(h, encodeURIComponent(key), "1");
  }
  deepEqual(names(await read(h, "colons")), [
    ["a/", "a:", "log/", "session:", "u:"],
    ["session", "session;"],
  ]);
  deepEqual(names(await read(h, "colons&prefix=a/")), [["a/b:"], []]);
  deepEqual(names(await read(h, "colons&prefix=log/")), [[], [time]]);
  deepEqual(names(await read(h, "colons&prefix=u:")), [["u:http://x:1/"], []]);
  deepEqual(names(await read(h, "prefix=a/")), [[], ["a/b:c"]]);
  for (const query of ["colons", "colons&delimiter=-"]) {
    const response = await h.send("GET", `/v1/kv?${query}`);
    equal((await problem(response, 400, "invalid_request")).parameter, "colons");
  }
});
