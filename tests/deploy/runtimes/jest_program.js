// An application's tests. Jest runs them in a realm of its own, to which the results of `fetch` and `structuredClone`
// do not belong.
const { AnkyloError, connect } = require("ankylo/client");
const { keyvStore } = require("ankylo/client/keyv");
const { memory } = require("ankylo/client/memory");
const { startTestServer } = require("ankylo/client/testing");

jest.setTimeout(300_000);

async function use(db) {
  await db.set("user", { name: "Ada", tags: ["a"] });
  await db.transaction(async (tx) => tx.set("copy", await tx.get("user")));
  expect(await db.get("copy")).toStrictEqual({ name: "Ada", tags: ["a"] });
  for (const bytes of [Uint8Array.of(97), new TextEncoder().encode("a")]) {
    await db.set("bytes", bytes);
    expect(await db.get("bytes")).toEqual(Uint8Array.of(97));
  }
  await expect(db.set("user", 1, { ifVersion: null })).rejects.toBeInstanceOf(AnkyloError);
  await keyvStore(db).set("a", "b");
  expect(await keyvStore(db).get("a")).toBe("b");
  await db.queue("mail").add("hello");
  const job = await new Promise((resolve) => db.queue("mail").work(resolve));
  expect(job.value).toBe("hello");
}

test("memory()", async () => {
  const db = connect("http://127.0.0.1", { fetch: memory(), timeout: "2m" });
  await use(db).finally(db.close);
});

test("startTestServer()", async () => {
  const server = await startTestServer({ client: { timeout: "2m" } });
  await use(server.db).finally(server.close);
});
