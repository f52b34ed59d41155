/**
 * Every operation is fully described, and its examples agree with the schemas and a real node.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { z } from "zod";
import { PathRouter } from "../../../../server/requests/exchange/router.ts";
import { examples } from "../../../../server/api/openapi/examples.ts";
import { withNode } from "../../cli/harness.ts";
import { harness } from "../../../support/server/harness.ts";

interface Message {
  readonly headers?: Record<string, object>;
  readonly content?: Record<
    string,
    { readonly schema?: { $ref: string }; readonly example?: unknown }
  >;
}

interface Operation {
  readonly operationId: string;
  readonly tags: readonly string[];
  readonly parameters: readonly {
    name: string;
    description?: string;
    required?: true;
    schema: { $ref: string };
    example?: unknown;
  }[];
  readonly requestBody?: Message;
  readonly responses: Record<string, Message>;
}

async function readDocument() {
  const text = await (await harness().send("GET", "/openapi.json?all_media_types")).text();
  const document = JSON.parse(text.replaceAll("#/components/schemas/", "#/$defs/"));
  // An alias shares the example and the section of its route.
  const aliases = harness().server.routes.map(({ alias }) => alias?.operation);
  const operations = Object.entries<Record<string, Operation>>(document.paths).flatMap((
    [path, methods],
  ) => Object.entries(methods).map(([method, operation]) => ({ path, method, ...operation })))
    .filter(({ operationId }) => !aliases.includes(operationId));
  const validate = (schema: { $ref: string }, value: unknown): void => {
    const { error } = z.fromJSONSchema({ ...schema, $defs: document.components.schemas }).safeParse(
      value,
    );
    equal(error, undefined, `${schema.$ref}: ${error?.message}`);
  };
  return { document, operations, validate };
}

Deno.test("every operation has a tag, parameter descriptions and response headers, also on /docs", async () => {
  const { document, operations } = await readDocument();
  const html = await (await harness().send("GET", "/docs")).text();
  for (const { operationId: id, tags, parameters, responses } of operations) {
    ok(document.tags.some(({ name }: { name: string }) => name === tags[0]), id);
    ok(html.split(`<article id="${id}">`)[1].split("</article>")[0].includes("<details>"), id);
    for (const { name, description, required, example } of parameters) {
      ok(description && html.includes(description), `${id}: description of ${name}`);
      ok(!required || example, `${id}: example of ${name}`);
    }
    for (const { headers = {} } of Object.values(responses)) {
      ok("X-Request-Id" in headers, id);
      for (const name of Object.keys(headers)) {
        ok(document.components.headers[name].description, name);
      }
    }
  }
});

Deno.test("every operation has an example that fits its path and schemas", async () => {
  const { document, operations, validate } = await readDocument();
  deepEqual(Object.keys(examples).sort(), operations.map((one) => one.operationId).sort());
  const router = new PathRouter(operations.map(({ path }) => path));
  deepEqual(document.servers, [{ url: "/" }]);
  for (const { operationId, path, parameters, requestBody, responses } of operations) {
    for (const { schema, example } of parameters) {
      if (example !== undefined) validate(schema, example);
    }
    equal(router.find(examples[operationId].url.split("?")[0])?.path, path);
    for (const message of [requestBody, responses[202] ?? responses[200]]) {
      const { schema, example } = message?.content?.["application/json"] ?? {};
      if (schema !== undefined) validate(schema, example);
    }
  }
});

const needsAnotherCluster =
  /Link$|Standby(To)?$|^(startRestore|(check|rehearse)Promotion|(override|dismiss)Fencing|listDivergedWrites|runSwitchoverStep|decideConflict|forgetArchive|adoptItems)$/;
const genericHeader =
  /^(content-.*|date|vary|cache-control|transfer-encoding|x-(content|accel)-.*)$/;

Deno.test("a node accepts the example requests, and responds with the documented bodies and headers", async () => {
  const { operations, validate } = await readDocument();
  const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(archive, { recursive: true }));
  const accessToken = crypto.randomUUID();
  await withNode(async (_run, server) => {
    // Later requests use the IDs and versions that the node returned in place of the examples'.
    const actual = new Map<string, string>();
    const substituted = (text: string): string =>
      [...actual].reduce((result, [from, to]) => result.replace(from, to), text);
    const send = (method: string, { url, body }: typeof examples[string]): Promise<Response> =>
      fetch(server.url + substituted(url), {
        method,
        headers: {
          authorization: `Bearer ${accessToken}`,
          "ankylo-explain": "1",
          "content-type": method === "PATCH"
            ? "application/merge-patch+json"
            : typeof body === "object"
            ? "application/json"
            : "text/plain",
        },
        body: typeof body === "object" ? substituted(JSON.stringify(body)) : body,
      });
    let isProtected = false;
    while (!isProtected) {
      isProtected = (await (await send("GET", examples.getArchive)).json()).archives[0]?.protected;
    }
    for (const [id, example] of Object.entries(examples)) {
      if (needsAnotherCluster.test(id)) continue;
      const [{ method, responses }] = operations.filter(({ operationId }) => operationId === id);
      const response = await send(method.toUpperCase(), example);
      ok(response.ok, `${id}: ${response.ok || await response.text()}`);
      const { headers = {}, content } = responses[response.status];
      const documented = Object.keys(headers).map((name) => name.toLowerCase());
      for (const name of response.headers.keys()) {
        ok(genericHeader.test(name) || documented.includes(name), `${id}: ${name}`);
      }
      const schema = content?.["application/json"]?.schema;
      if (schema === undefined) {
        await response.body?.cancel();
        continue;
      }
      const body = await response.json();
      validate(schema, body);
      for (const [name, value] of Object.entries(example.response ?? {})) {
        if (name === "id" || name === "versionstamp") actual.set(value, body[name]);
      }
    }
  }, { accessToken, archive: `file://${archive}` });
});

Deno.test("a value sent as the first documented type is found by queries", async () => {
  const { operations } = await readDocument();
  const h = harness();
  for (const [id, path] of [["putKey", "/v1/kv/a"], ["putItem", "/v1/queue/q"]]) {
    const [{ method, requestBody }] = operations.filter(({ operationId }) => operationId === id);
    const content = Object.entries(requestBody?.content ?? {});
    const types = content.map(([type]) => type);
    deepEqual(types, ["application/json", "text/plain", "application/octet-stream"]);
    ok(content.every(([, { schema }]) => schema !== undefined));
    const init = { headers: { "content-type": types[0] }, body: '{"name":"x"}' };
    ok((await h.send(method.toUpperCase(), path, init)).ok);
  }
  equal((await (await h.send("GET", "/v1/kv?prefix=a&where=name=x&count_only")).json()).count, 1);
});
