import { deepEqual, equal, match } from "node:assert/strict";
import { problemBody, type ProblemCode } from "../../../../server/formats/errors.ts";
import { keepEventSources } from "../../../../server/requests/exchange/event_source.ts";
import { createServer, readConfig } from "../../../../server/mod.ts";

const accept = "text/event-stream";
const browser = { accept, "cache-control": "no-cache" };

Deno.test("keepEventSources() hides only temporary errors, and only from an EventSource", async () => {
  const resumed = { ...browser, "last-event-id": "1" };
  const cases: [ProblemCode, string, Record<string, string>, number][] = [
    ["no_leader", "/v1/watch?key=a", browser, 200],
    ["deadline_exceeded", "/v1/watch", browser, 200],
    ["overloaded", "/v1/watch", resumed, 200],
    ["overloaded", "/v1/watch", browser, 429],
    ["unauthorized", "/v1/watch", resumed, 401],
    ["no_leader", "/v1/watch", {}, 503],
    // The headers of `ankylo watch` in earlier releases.
    ["no_leader", "/v1/watch", { accept }, 503],
    ["no_leader", "/v1/watch", { accept, "last-event-id": "1" }, 503],
    ["no_leader", "/v1/watch", { ...browser, accept: `${accept}, application/problem+json` }, 503],
    ["no_leader", "/v1/kv/v1/watch", browser, 503],
  ];
  for (const [code, path, headers, status] of cases) {
    const problem = problemBody(code, "");
    const handle = keepEventSources(() => Response.json(problem, { status: problem.status }));
    const response = await handle(new Request(`http://localhost${path}`, { headers }));
    equal(response.status, status, `${code} ${path}`);
    match(await response.text(), new RegExp(code));
  }
});

Deno.test("a starting node tells an EventSource of another origin to reconnect", async () => {
  const origin = "http://localhost:8000";
  const server = createServer({ config: readConfig({ flags: { corsOrigin: origin } }) });
  const response = await server.fetch(
    new Request("http://localhost/v1/watch", { headers: { ...browser, origin } }),
  );
  const { status, headers } = response;
  deepEqual(
    [status, headers.get("content-type"), headers.get("access-control-allow-origin")],
    [200, accept, origin],
  );
  match(await response.text(), /^retry: \d{4}\n: no_leader\n$/);
});
