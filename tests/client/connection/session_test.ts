import { equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect } from "../../../client/mod.ts";

/** Two sites behind one address. Each refuses the sessions of the other. */
function twoSites() {
  const sites = { aaaa: memory(), bbbb: memory() };
  const state = {
    current: "aaaa" as keyof typeof sites,
    cut: new AbortController(),
    watched: Promise.withResolvers<void>(),
  };
  const fetch: typeof globalThis.fetch = async (input, init) => {
    const tag = state.current;
    const sent = new Headers(init?.headers);
    if (![tag, "0000"].includes(sent.get("ankylo-session")?.slice(16) ?? "0000")) {
      const problem = { code: "version_abandoned", header: "Ankylo-Session" };
      return Response.json(problem, { status: 410 });
    }
    sent.delete("ankylo-session");
    const response = await sites[tag](input, { ...init, headers: sent });
    const headers = new Headers(response.headers);
    headers.set("ankylo-session", `${"1".repeat(16)}${tag}`);
    const isWatch = String(input).includes("/v1/watch");
    if (isWatch && tag === "bbbb") state.watched.resolve();
    const body = isWatch
      ? response.body?.pipeThrough(new TransformStream(), { signal: state.cut.signal })
      : response.body;
    return new Response(body, { status: response.status, headers });
  };
  return { state, db: connect("http://test", { fetch, routing: false }) };
}

async function expectOneRefusal(db: Client): Promise<void> {
  await rejects(db.get("k"), { code: "gone" });
  equal(await db.get("k"), undefined);
}

Deno.test("a mirror that reaches another site first leaves the refusal to the next call", async () => {
  const { state, db } = twoSites();
  await using _db = db;
  await using mirror = await db.mirror({ prefix: "m/" });
  await db.set("k", 1);
  equal(await db.get("k"), 1);
  const { cut } = state;
  Object.assign(state, { current: "bbbb", cut: new AbortController() });
  cut.abort();
  await state.watched.promise;
  await expectOneRefusal(db);
  equal(mirror.error, undefined);
});

Deno.test("a cleanup that reaches another site first leaves the refusal to the next call", async () => {
  const { state, db } = twoSites();
  await using _db = db;
  const lease = await db.lease("1h");
  await db.set("k", 1);
  equal(await db.get("k"), 1);
  state.current = "bbbb";
  await lease[Symbol.asyncDispose]();
  await expectOneRefusal(db);
});

for (const other of ["aaaa", "bbbb"]) {
  Deno.test(`concurrent responses end the session only if two sites sent them [${other}]`, async () => {
    const inner = memory();
    const tags = ["aaaa", other];
    await using db = connect("http://test", {
      routing: false,
      async fetch(input, init) {
        const { body, status } = await inner(input, { ...init, headers: undefined });
        const session = `${"1".repeat(16)}${tags.shift() ?? other}`;
        return new Response(body, { status, headers: { "ankylo-session": session } });
      },
    });
    await Promise.all([db.count({ prefix: "a" }), db.count({ prefix: "b" })]);
    if (other !== "aaaa") await rejects(db.count({}), { code: "gone" });
    equal(await db.count({}), 0);
  });
}
