import { deepEqual, equal, match, ok } from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { authority } from "../../../../support/certificate_authority.ts";
import { hasOpenssl } from "../../../../support/certificates.ts";
import { type LinkAdmin, LinkError } from "../../../../../server/node/mod.ts";
import type { AppConfig } from "../../../../../server/requests/context/context.ts";
import { harness, idleNode, noLinks, problem, put } from "../../../../support/server/harness.ts";
import { listOf, west } from "../../../../support/server/link_view.ts";

function linked(work: Partial<LinkAdmin>, config: Partial<AppConfig> = {}) {
  const h = harness(config, idleNode({ links: noLinks(work) }));
  const headers = { "content-type": "application/json" };
  const putLink = (body: object, name = "west") =>
    h.send("PUT", `/v1/admin/links/${name}`, { body: JSON.stringify(body), headers });
  return { ...h, putLink };
}

Deno.test("PUT of a link passes the wish on, and answers without the token", async () => {
  const wishes: unknown[] = [];
  const h = linked({ put: (name, wish) => (wishes.push([name, wish]), Promise.resolve(west)) });
  const terms = { as: "east", direction: "in", token: "secret" };
  const response = await h.putLink({
    ...terms,
    url: "https://a:1/,http://[::1]:2",
    prefixes: ["ü", { prefixBase64: "/w==" }],
    partial: true,
    bytesPerSecond: 9,
  });
  deepEqual(wishes, [["west", {
    ...terms,
    url: "https://a:1,http://[::1]:2",
    prefixes: ["\xc3\xbc", "\xff"],
    rateBytes: 9,
    ownUrl: "http://127.0.0.1",
  }]]);
  await h.putLink({ prefix: "a/", rate: "1KiB" });
  deepEqual(wishes[1], ["west", {
    prefixes: ["a/"],
    rateBytes: 1_024,
    ownUrl: "http://127.0.0.1",
  }]);
  const link = await response.json();
  deepEqual(link.prefixes, [{ prefix: "shop/" }, { prefixBase64: "/w==" }]);
  deepEqual([link.lagMs, link.clockAheadMs, link.token], [1_500, -2, undefined]);
  const { components } = await (await h.send("GET", "/openapi.json")).json();
  deepEqual(Object.keys(link), components.schemas.Link.required);
});

Deno.test("PUT of a link refuses bad input by its field", async () => {
  const h = linked({});
  const cases: [string, object, string?][] = [
    ["peer", { peer: 1 }],
    ["name", {}, "a%20b"],
    ["as", { as: "" }],
    ["url", { url: "http://west:4512" }],
    ["url", { url: "https://a,http://127.0.0.1.example" }],
    ["url", { url: "https://user:secret@west" }],
    ["url", { url: "https://west?a" }],
    ["url", { url: "" }],
    ["prefixes", { prefixes: [] }],
    ["prefixes", { prefixes: Array.from({ length: 65 }, (_, index) => `${index}/`) }],
    ["prefixes[1]", { prefixes: ["/".repeat(256), "ü".repeat(129)] }],
    ["prefixes[0]", { prefixes: [{}] }],
    ["prefixes[1]", { prefixes: ["tenant/2/", "tenant/1"] }],
    ["prefix[0]", { prefix: "", partial: true }],
    ["prefix[0]", { prefix: "a".repeat(257) }],
    ["prefix", { prefix: "a", prefixes: ["b"] }],
    ["rate", { rate: "fast" }],
    ["rate", { rate: 0, bytesPerSecond: 1 }],
    ["direction", { direction: "up" }],
    ["token", { token: "a\nb" }],
    ["ca", { ca: "no certificate" }],
    ["bytesPerSecond", { bytesPerSecond: -1 }],
  ];
  for (const [field, body, name] of cases) {
    equal((await problem(await h.putLink(body, name), 400, "invalid_request")).field, field);
  }
});

Deno.test("orders reach their link, and failures of links have their problems", async () => {
  const orders: string[] = [];
  const h = linked({
    order: (name, order) => Promise.resolve(void orders.push(`${order} ${name}`)),
    put: (name) =>
      Promise.reject(new LinkError(name as LinkError["code"], "Cannot", "scope_overlaps")),
  });
  await h.send("POST", "/v1/admin/links/west/pause");
  await h.send("POST", "/v1/admin/links/west/resume");
  await h.send("DELETE", "/v1/admin/links/pause?force=true");
  deepEqual(orders, ["pause west", "resume west", "remove pause"]);
  equal((await problem(await h.putLink({}, "refused"), 409, "refused")).reason, "scope_overlaps");
  await problem(await h.putLink({}, "not_found"), 404, "not_found");
  await problem(await h.send("POST", "/v1/admin/links/west/check"), 404, "not_found");
});

Deno.test("GET of a link answers as the list does", async () => {
  const h = linked({ list: listOf({ ...west, name: "north" }, west) });
  const { links } = await (await h.send("GET", "/v1/admin/links")).json();
  deepEqual(await (await h.send("GET", "/v1/admin/links/west")).json(), links[1]);
  await problem(await h.send("GET", "/v1/admin/links/south"), 404, "not_found");
});

Deno.test("a check of a link is a job, which joins no earlier one", async () => {
  const found = { keyCount: 9, differingCount: 2, differing: ["a", "\xff"], valuesCompared: true };
  const ending = Promise.withResolvers<typeof found>();
  const h = linked({
    list: listOf(west, { ...west, name: "north" }),
    barrier: () => Promise.resolve({ upTo: 1, lagging: [] }),
    check: () => ending.promise,
  });
  const ids: string[] = [];
  for (const name of ["west", "north", "west"]) {
    ids.push((await (await h.send("POST", `/v1/admin/links/${name}/check`)).json()).id);
  }
  deepEqual(ids.map((id) => ids.indexOf(id)), [0, 1, 2]);
  ending.resolve(found);
  let job;
  do job = await (await h.send("GET", `/v1/admin/jobs/${ids[0]}`)).json(); while (!job.result);
  deepEqual(job.result.differing, [{ key: "a" }, { keyBase64: "/w==" }]);
});

Deno.test("a wait, a removal and a check report a backlog, and change nothing", async () => {
  const requests: object[] = [];
  const link = { ...west, state: "down", detail: "No route" } as const;
  const h = linked({
    list: listOf(link),
    barrier(_, request) {
      requests.push(request);
      return Promise.resolve({ upTo: 7, lagging: ["out"], link });
    },
  });
  const path = "/v1/admin/links/west";
  const late = await problem(await h.send("POST", `${path}/wait`), 504, "deadline_exceeded");
  equal(late.waitingKeys, 3);
  match(String(late.detail), /3 keys.*down: No route/);
  const headers = { "content-type": "application/json" };
  await h.send("POST", `${path}/wait`, { headers, body: JSON.stringify({ upTo: late.upTo }) });
  deepEqual(requests[1], { upTo: 7 });
  equal((await problem(await h.send("DELETE", path), 409, "refused")).reason, "backlog");
  let job = await (await h.send("POST", `${path}/check`)).json();
  while (job.state === "running") {
    job = await (await h.send("GET", `/v1/admin/jobs/${job.id}`)).json();
  }
  equal(job.state, "failed");
  match(job.reason, /3 keys/);
});

Deno.test("a link that falls behind during its removal is kept", async () => {
  const h = linked({
    list: listOf(west),
    barrier: () => Promise.resolve({ upTo: 7, lagging: [] }),
  });
  const response = await h.send("DELETE", "/v1/admin/links/west");
  equal((await problem(response, 409, "refused")).reason, "backlog");
});

Deno.test("a message of a peer needs a token, and may be large", async () => {
  const h = linked(
    { answer: (message) => Promise.resolve(message) },
    { tokens: [{ name: "east", token: "secret" }] },
  );
  const body = new Uint8Array(5_000_000);
  await problem(await h.send("POST", "/v1/link", { body }), 401, "unauthorized");
  const headers = { authorization: "Bearer secret" };
  equal((await (await h.send("POST", "/v1/link", { body, headers })).bytes()).length, body.length);
});

Deno.test("a message that is held takes no place of a client, and ends with a stop", async () => {
  const held = Promise.withResolvers<AbortSignal>();
  const h = linked(
    { answer: (_, { signal }) => (held.resolve(signal), new Promise(() => {})) },
    { requestCountMax: 1 },
  );
  const answer = h.send("POST", "/v1/link", { body: "a" });
  const signal = await held.promise;
  await put(h, "a", "1");
  h.closing.abort();
  ok(signal.aborted);
  await problem(await answer, 503, "stopping");
});

Deno.test("metrics of links are those of the reference", async () => {
  const text =
    await (await linked({ list: listOf({ ...west, receivedUpTo: 1e15 }) }).send("GET", "/metrics"))
      .text();
  const document = Deno.readTextFileSync(
    new URL("../../../../../docs/reference/metrics.md", import.meta.url),
  );
  const rows = /^\| `(ankylo_link_\w+)`[^|]*\| (\w+) *\|[^|]*\| (.*?) *\|$/gm;
  deepEqual(
    [...text.matchAll(/^# HELP (ankylo_link_\w+) (.*)\n# TYPE \w+ (\w+)/gm)]
      .map(([, name, help, type]) => `${name} ${type} ${help}`).sort(),
    [...document.matchAll(rows)].map((row) => row.slice(1).join(" ")).sort(),
  );
  for (const [, name, labels = ""] of text.matchAll(/^(ankylo_link_\w+)(\{.*\})? /gm)) {
    const names = [...labels.matchAll(/(\w+)=/g)].map(([, label]) => `\`${label}\``);
    equal(document.split(`\n| \`${name}\``)[1].split("|")[2].trim(), names.join(", "), name);
  }
  ok(text.includes('ankylo_link_state{link="west",state="running"} 1\n'));
  ok(text.includes('ankylo_link_lag_seconds{link="west"} 1.5\n'));
});

Deno.test("the CA of a link has a metric", { ignore: !hasOpenssl }, async () => {
  const { cert: ca } = await authority("west", { to: 30 });
  const text = await (await linked({ list: listOf({ ...west, ca }) }).send("GET", "/metrics"))
    .text();
  const endTime = new X509Certificate(ca).validToDate.getTime() / 1_000;
  ok(text.includes(`ankylo_certificate_end_time{use="link_ca"} ${endTime}\n`));
});

Deno.test("the overview names links that stand still or are late", async () => {
  const h = linked({
    list: listOf(
      west,
      { ...west, name: "a", lagMicros: 61e6 },
      { ...west, name: "b", state: "paused", reason: "restored" },
      { ...west, name: "c", state: "copying", lagMicros: 61e6, isFirstCopy: true },
    ),
  });
  const { problems } = await (await h.send("GET", "/v1/overview")).json();
  deepEqual(
    (problems as Record<string, string>[]).filter(({ code }) => code.startsWith("link"))
      .map(({ code, detail }) => `${code}: ${detail}`),
    [
      "link_stopped: The link to b is paused: restored",
      "link_late: The link to a is 61 s behind",
      "link_first_copy: The first copy from c is incomplete (25 %), so no data is served",
    ],
  );
});

Deno.test("a link refuses an expired or truncated CA bundle", { ignore: !hasOpenssl }, async () => {
  const h = linked({});
  const [good, expired] = await Promise.all([30, -1].map((to) => authority("west", { to })));
  for (const ca of [expired.cert, good.cert + good.cert.slice(0, 100)]) {
    equal((await problem(await h.putLink({ ca }), 400, "invalid_request")).field, "ca");
  }
});
