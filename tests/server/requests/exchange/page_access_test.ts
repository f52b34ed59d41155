import { equal, match } from "node:assert/strict";
import { allowPages } from "../../../../server/requests/exchange/page_access.ts";

const origin = "https://app.example";
const answer = () => new Response("answered");

function ask(method: string, headers: Record<string, string>): Promise<Response> {
  const request = new Request("http://localhost/v1/kv/a", { method, headers });
  return Promise.resolve(allowPages(origin, answer)(request));
}

Deno.test("allowPages() answers a browser's question, and lets the page see answers", async () => {
  const question = await ask("OPTIONS", { origin, "access-control-request-method": "PUT" });
  equal(question.status, 204);
  match(question.headers.get("access-control-allow-headers") ?? "", /authorization.*prefer/);
  match(question.headers.get("access-control-allow-methods") ?? "", /PATCH/);
  equal(question.headers.get("access-control-allow-origin"), origin);
  const answered = await ask("GET", { origin });
  equal(await answered.text(), "answered");
  equal(answered.headers.get("access-control-allow-origin"), origin);
  match(answered.headers.get("access-control-expose-headers") ?? "", /ankylo-session/);
  match(answered.headers.get("access-control-expose-headers") ?? "", /ankylo-cut/);
});

Deno.test("allowPages() permits nothing to other origins, nor to a request without one", async () => {
  const other = { origin: "https://evil.example", "access-control-request-method": "PUT" };
  for (const [method, headers] of [["OPTIONS", other], ["GET", other], ["GET", {}]] as const) {
    const response = await ask(method, headers);
    equal(await response.text(), "answered");
    equal(response.headers.get("access-control-allow-origin"), null);
    equal(response.headers.get("vary"), "origin");
  }
});

Deno.test("allowPages() without an origin leaves the handler alone", () => {
  equal(allowPages(undefined, answer), answer);
});
