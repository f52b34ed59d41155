/**
 * Clients that Orval and hey-api generate send every parameter and body as the server reads it.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { examples } from "../../../../server/api/openapi/examples.ts";
import type { JsonSchema } from "../../../../server/formats/fields.ts";
import { withNode } from "../../cli/harness.ts";
import {
  type Call,
  type Client,
  generateClients,
  type Generated,
  type Operation,
  origin,
} from "./generated_clients.ts";
import { isSweep } from "../../../support/share.ts";

const awkward = "a b/ü?#%+&=,";
const realFetch = fetch;
const needsAnotherCluster =
  /Link$|(override|dismiss)Fencing$|Standby(To)?$|^(startRestore|checkPromotion|rehearsePromotion|listDivergedWrites|runSwitchoverStep|decideConflict|forgetArchive|adoptItems)$/;

Deno.test("generated clients", { ignore: !isSweep }, async (t) => {
  await using cleanup = new AsyncDisposableStack();
  const directory = await Deno.makeTempDir({ prefix: "ankylo_clients_" });
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  cleanup.defer(() => void (globalThis.fetch = realFetch));
  const generated = await generateClients(directory);
  for (const name of ["orval", "heyApi"] as const) {
    const client = generated[name];
    await t.step(`${name} sends every parameter and body`, async () => {
      for (const operation of generated.operations) await checkRequest(client, operation);
    });
    const accessToken = crypto.randomUUID();
    await withNode(async (_run, { url }) => {
      intercept((request) => {
        request.headers.set("authorization", `Bearer ${accessToken}`);
        return realFetch(new Request(url + request.url.slice(origin.length), request));
      });
      await t.step(`${name} runs the examples`, () => runExamples(client, generated));
      await t.step(`${name} writes, patches and queries documents`, () => useDocuments(client));
      await t.step(`${name} uses a queue`, () => useQueue(client));
      await t.step(
        `${name} handles the other media types`,
        () => name === "orval" ? useOrvalTypes(generated) : useHeyApiTypes(client),
      );
    }, { accessToken, archive: `file://${directory}/${name}_archive` });
  }
});

function intercept(handle: (request: Request) => Promise<Response>): void {
  globalThis.fetch = (given, init) =>
    handle(new Request(typeof given === "string" ? new URL(given, origin) : given, init));
}

function sampleOf({ type, anyOf, enum: words, maximum }: JsonSchema): unknown {
  if (Array.isArray(words)) return words.at(-1);
  if (type === "array" || anyOf !== undefined) return [awkward, "second"];
  return type === "boolean" ? false : type === "integer" ? maximum : awkward;
}

function valuesIn(
  { parameters }: Operation,
  place: string,
  valueOf: (parameter: Operation["parameters"][number]) => unknown,
): Record<string, unknown> {
  return Object.fromEntries(
    parameters.filter((one) => one.in === place).map((one) => [one.name, valueOf(one)]),
  );
}

async function checkRequest(client: Client, operation: Operation): Promise<void> {
  const { operationId: id, requestBody } = operation;
  const [[type, content] = []] = Object.entries(requestBody?.content ?? {});
  const isBinary = type === "application/octet-stream";
  const call = {
    path: valuesIn(operation, "path", () => awkward),
    query: valuesIn(operation, "query", ({ schema }) => sampleOf(schema)),
    headers: valuesIn(operation, "header", ({ name }) => `"${name}", *`),
    body: isBinary ? new Blob([awkward]) : content?.example,
  };
  const sent: Request[] = [];
  intercept((request) => {
    sent.push(request);
    return Promise.resolve(Response.json({}));
  });
  await client(id, call);
  const [request] = sent;
  const { pathname, searchParams } = new URL(request.url);
  equal(request.method, operation.method.toUpperCase(), id);
  equal(pathname, operation.path.replaceAll(/\{\w+\}/g, encodeURIComponent(awkward)), id);
  deepEqual(
    [...searchParams],
    Object.entries(call.query).flatMap(([name, value]) =>
      [value].flat().map((item) => [name, String(item)])
    ),
    id,
  );
  for (const [name, value] of Object.entries(call.headers)) {
    equal(request.headers.get(name), value, `${id}: ${name}`);
  }
  equal(request.headers.get("content-type"), type ?? null, id);
  equal(await request.text(), isBinary ? awkward : JSON.stringify(call.body) ?? "", id);
}

function successOf(client: Client) {
  return async (name: string, call?: Call) => {
    const { status, data } = await client(name, call);
    ok(status < 300, `${name}: ${status} ${JSON.stringify(data)}`);
    return data;
  };
}

async function runExamples(client: Client, { operations }: Generated): Promise<void> {
  const run = successOf(client);
  while (!(await run("getArchive", { query: { up_to_now: true } })).archives[0]?.protected);
  // Later requests use the IDs and versions that the node returned in place of the examples'.
  const actual = new Map<string, string>();
  for (const [id, { response }] of Object.entries(examples)) {
    if (needsAnotherCluster.test(id) || id === "watchKeys") continue;
    const [operation] = operations.filter(({ operationId }) => operationId === id);
    const call = JSON.stringify({
      path: valuesIn(operation, "path", ({ example }) => example),
      query: valuesIn(operation, "query", ({ example }) => example),
      body: Object.values(operation.requestBody?.content ?? {}).at(0)?.example,
    });
    const data = await run(
      id,
      JSON.parse([...actual].reduce((text, [from, to]) => text.replace(from, to), call)),
    );
    if (typeof response !== "object") continue;
    equal(typeof data, "object", id);
    for (const [name, value] of Object.entries(response)) {
      if (name === "id" || name === "versionstamp") actual.set(value, data[name]);
    }
  }
  for (const { operationId: id, requestBody } of operations) {
    if (requestBody === undefined || requestBody.required) continue;
    const [operation] = operations.filter(({ operationId }) => operationId === id);
    const { data } = await client(id, {
      path: valuesIn(operation, "path", ({ example }) => example),
      query: valuesIn(operation, "query", ({ example }) => example),
    });
    ok(!/Cannot read the body/.test(data.detail ?? ""), `${id} needs its optional body`);
  }
}

async function useDocuments(client: Client): Promise<void> {
  const run = successOf(client);
  const path = { key: `my docs/${awkward}` };
  const put = { path, body: { n: 1, name: "a b", tags: [] }, headers: { "If-None-Match": "*" } };
  const { versionstamp } = await run("putKey", { ...put, query: { ttl: "1h" } });
  equal((await client("putKey", put)).status, 412);
  await run("putKey", { path: { key: "my docs/other" }, body: { n: 2, name: "c" } });
  await run("patchKey", { path, body: { n: 2 }, headers: { "If-Match": `"${versionstamp}"` } });
  const value = { n: 2, name: "a b", tags: ["x"] };
  const body = [{ op: "add", path: "/tags/-", value: "x" }];
  const headers = { Prefer: "return=representation" };
  deepEqual(await run("patchKey", { path, body, headers }), value);
  deepEqual(await run("getKey", { path }), value);
  const query = { prefix: "my docs/", where: ["n=2", "name=a b"], keys_only: false };
  const { entries } = await run("listKeys", { query });
  deepEqual([entries.length, entries[0].key, entries[0].value], [1, path.key, value]);
  equal((await run("getHistory", { path })).versions.length, 3);
  await run("runBatch", { body: { operations: [{ op: "set", key: "text", value: "not JSON" }] } });
  equal(await run("getKey", { path: { key: "text" } }), "not JSON");
  equal((await run("deleteKey", { path })).deleted, true);
}

async function useQueue(client: Client): Promise<void> {
  const run = successOf(client);
  const path = { queue: "my team/mail" };
  const query = { backoff: ["1h", "7200s"], attempts: 3, job_id: awkward };
  await run("putItem", { path, query, body: { to: "ada" } });
  deepEqual((await run("getQueuedJob", { path: { ...path, jobId: awkward } })).value, {
    to: "ada",
  });
  const { id } = await run("takeItem", { path, query: { for: "60s" } });
  const item = { queue: `${path.queue}/${id}` };
  const kept = await run("keepItem", { path: item, query: { for: "2m" } });
  equal((await run("endItem", { path: { queue: `${path.queue}/${kept.id}` } })).deleted, true);
}

const bytes = Uint8Array.of(0, 0xff, 0x80);

async function useOrvalTypes({ orvalByType }: Generated): Promise<void> {
  const run = successOf(orvalByType);
  const path = { key: "typed" };
  const stored = async (): Promise<[string, Uint8Array]> => {
    const blob: Blob = await run("getKey", { path });
    return [blob.type, await blob.bytes()];
  };
  const encoded = (text: string): Uint8Array => new TextEncoder().encode(text);
  await run("putKeyWithBlob", { path, body: new Blob([bytes]) });
  deepEqual(await stored(), ["application/octet-stream", bytes]);
  await run("putKeyWithText", { path, body: "hello" });
  deepEqual(await stored(), ["text/plain", encoded("hello")]);
  await run("putKeyWithJson", { path, body: { a: 1 } });
  await run("patchKeyWithMergePatchJson", { path, body: { b: 2 } });
  await run("patchKeyWithJsonPatchJson", { path, body: [{ op: "remove", path: "/a" }] });
  deepEqual(await stored(), ["application/json", encoded('{"b":2}')]);
  await run("putItemWithBlob", { path: { queue: "typed" }, body: new Blob([bytes]) });
  const { items } = await run("getQueue", { path: { queue: "typed" }, query: { peek: 1 } });
  equal(items[0].valueBase64, bytes.toBase64());
}

async function useHeyApiTypes(client: Client): Promise<void> {
  const run = successOf(client);
  const path = { key: "typed" };
  const put = (body: unknown, type: string) =>
    run("putKey", {
      path,
      body,
      headers: { "Content-Type": type },
      options: { bodySerializer: null },
    });
  await put(new Blob([bytes]), "application/octet-stream");
  deepEqual(await (await run("getKey", { path })).bytes(), bytes);
  await put("hello", "text/plain");
  equal(await run("getKey", { path }), "hello");
  const stop = new AbortController();
  const query = { ...path, initial: true };
  equal((await run("watchKeys", { query, options: { signal: stop.signal } })).value, "hello");
  stop.abort();
}
