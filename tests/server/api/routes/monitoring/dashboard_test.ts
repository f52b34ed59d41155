import { equal, match, ok } from "node:assert/strict";
import { harness, problem } from "../../../../support/server/harness.ts";

const accept = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

Deno.test("GET / is the dashboard for a browser, and a page of links for others", async () => {
  const h = harness();
  const page = await h.send("GET", "/", { headers: { accept } });
  equal(page.status, 200);
  match(
    page.headers.get("content-security-policy") ?? "",
    /^default-src 'none'; script-src 'self'/,
  );
  match(await page.text(), /src="dashboard\/app\.js"/);
  match(await (await h.send("GET", "/")).text(), /href="\/v1\/status"/);
});

Deno.test("GET / lets a browser in without a token, to ask for one; all others get a problem", async () => {
  const h = harness({ tokens: [{ name: "app", token: "secret" }] });
  const page = await h.send("GET", "/", { headers: { accept } });
  equal(page.status, 401);
  match(await page.text(), /dashboard\/app\.js/);
  await problem(await h.send("GET", "/"), 401, "unauthorized");
  equal((await h.send("GET", "/dashboard/app.js")).status, 200);
  await problem(await h.send("GET", "/v1/overview"), 401, "unauthorized");
});

Deno.test("GET /dashboard/{file} answers 304 to who has the file", async () => {
  const h = harness();
  const file = await h.send("GET", "/dashboard/app.js");
  equal(file.headers.get("content-type"), "text/javascript; charset=utf-8");
  equal(file.headers.get("x-content-type-options"), "nosniff");
  const etag = file.headers.get("etag") ?? "";
  ok((await file.text()).length > 1_000);
  const same = await h.send("GET", "/dashboard/app.js", {
    headers: { "if-none-match": etag },
  });
  equal(same.status, 304);
  equal(same.headers.get("etag"), etag);
  await problem(await h.send("GET", "/dashboard/none.js"), 404, "not_found");
  await problem(await h.send("GET", "/dashboard/files.ts"), 404, "not_found");
});
