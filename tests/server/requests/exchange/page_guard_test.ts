/**
 * @module
 */
import { equal, match, throws } from "node:assert/strict";
import { PageGuard } from "../../../../server/requests/exchange/page_guard.ts";
import { splitUrl } from "../../../../server/formats/url.ts";
import { harness, problem } from "../../../support/server/harness.ts";

/** Returns the reason for which a request is refused; empty if it is let in. */
function refusal(url: string, headers: Record<string, string> = {}): string {
  const guard = new PageGuard("db.example");
  try {
    // The runtime takes the host of a URL from the request, and does not parse it.
    guard.check(splitUrl(url).origin, new Headers(headers));
    return "";
  } catch (error) {
    equal((error as { code?: string }).code, "forbidden");
    return String(error);
  }
}

const hosts = [
  "127.0.0.1:4512",
  "127.0.0.1",
  "localhost:1",
  "LOCALHOST",
  "[::1]:4512",
  "[::1]",
  "127.8.0.1:80",
  "db.example",
  "DB.example:8443",
];
for (const host of hosts) {
  Deno.test(`PageGuard lets requests to ${host} in`, () => {
    equal(refusal(`http://${host}/v1/kv`), "");
  });
}

const strangers = [
  "evil.example:4512",
  "127.0.0.1.evil.example",
  "localhost.evil.example:4512",
  "evil.db.example",
  "0.0.0.0:4512",
  "10.0.0.1",
  "[::2]",
  "user@evil.example",
  "localhost@evil.example",
  "",
];
for (const host of strangers) {
  Deno.test(`PageGuard refuses requests to ${host || "no host"}, and says what helps`, () => {
    match(refusal(`http://${host}/v1/kv`), /loopback addresses and the host of --advertise/);
  });
}

const pages: [Record<string, string>, boolean][] = [
  [{}, true],
  [{ "sec-fetch-site": "none" }, true],
  [{ "sec-fetch-site": "same-origin", origin: "http://localhost:4512" }, true],
  [{ "sec-fetch-site": "cross-site" }, false],
  [{ "sec-fetch-site": "same-site", origin: "http://localhost:3000" }, false],
  [{ origin: "http://localhost:4512" }, true],
  [{ origin: "https://localhost:4512" }, true],
  [{ origin: "http://localhost:3000" }, false],
  [{ origin: "http://evil.example" }, false],
  [{ origin: "null" }, false],
];
for (const [headers, isLetIn] of pages) {
  Deno.test(`PageGuard ${isLetIn ? "lets in" : "refuses"} ${JSON.stringify(headers)}`, () => {
    const found = refusal("http://localhost:4512/v1/kv", headers);
    equal(found === "", isLetIn, found);
  });
}

Deno.test("PageGuard checks a host again after another one", () => {
  const guard = new PageGuard("");
  const check = (host: string) => {
    try {
      guard.check(`http://${host}`, new Headers());
      return true;
    } catch {
      return false;
    }
  };
  for (let round = 0; round < 2; round++) {
    equal(check("localhost"), true);
    equal(check("evil.example"), false);
  }
});

Deno.test("PageGuard lets the pages of the origin in that it was told, and no others", () => {
  const guard = new PageGuard("", "https://app.example");
  const check = (origin: string) => () => {
    const headers = new Headers({ "sec-fetch-site": "cross-site", origin });
    guard.check("http://localhost", headers);
  };
  check("https://app.example")();
  throws(check("https://evil.example"));
  throws(check(""));
  // Without an origin of its own a node lets none in.
  throws(() => {
    const headers = new Headers({ "sec-fetch-site": "cross-site", origin: "" });
    new PageGuard("").check("http://localhost", headers);
  });
});

const evil = { "sec-fetch-site": "cross-site" };

Deno.test("a page of another site is refused by a node without tokens, but for its health", async () => {
  const open = harness();
  await problem(await open.send("GET", "/v1/kv", { headers: evil }), 403, "forbidden");
  await problem(await open.send("POST", "/nowhere", { headers: evil }), 403, "forbidden");
  equal((await open.send("GET", "/livez", { headers: evil })).status, 200);
  // A page knows no token.
  const tokens = [{ name: "a", token: "t" }];
  const headers = { ...evil, authorization: "Bearer t" };
  equal((await harness({ tokens }).send("GET", "/v1/kv", { headers })).status, 200);
});
