/**
 * Runs the manual's HTTP examples with real clients, directly and behind proxies.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { hasChromium, launchChromium } from "../support/chromium.ts";
import { freePorts } from "../support/free_ports.ts";
import { areProgramsRequired, canUse, startListening } from "../support/installed_programs.ts";
import { sh } from "../support/programs.ts";
import { withNode } from "../server/cli/harness.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { goEnvironment } from "./counting_clients.ts";
import { examplesFolder, startInterruptingProxy, startNginx } from "./proxies.ts";

const read = (name: string): string => Deno.readTextFileSync(new URL(name, examplesFolder));
const manual = read("README.md");
const [expected] = [...manual.matchAll(/```text\n(.*?)```/gs)].map(([, text]) => text);
const token = "example-token-0123456789abcdefghijkl";
const env = { ...goEnvironment, ANKYLO_TOKEN: token, LC_ALL: "C.UTF-8", no_proxy: "127.0.0.1" };
const shell = { cwd: examplesFolder, env };

function needs(...programs: string[]): { ignore: boolean } {
  // Compiling Java or Go is too slow for the gate.
  const isDue = programs.includes("javac") || programs.includes("go") ? isSweep : isLongRun;
  return { ignore: !isDue || !canUse(...programs) };
}

/** Checks an example against a node with a token: directly, behind nginx, and with broken watches. */
async function checkExample(run: (url: string) => Promise<unknown>, flags = {}): Promise<void> {
  await withNode(async (_run, server) => {
    await using nginx = await startNginx(server.url);
    await using proxy = startInterruptingProxy(server.url);
    equal(await run(server.url), expected, "directly");
    equal(await run(nginx.url), expected, "behind nginx");
    equal(await run(`http://127.0.0.1:${proxy.addr.port}`), expected, "with interruptions");
  }, { accessToken: token, ...flags });
}

/** Changes keys between two reads by a client that has a cache. */
async function checkFreshness(
  nodeUrl: string,
  get: (path: string) => Promise<string>,
): Promise<void> {
  const write = async (method: string, key: string, body?: string) => {
    const response = await fetch(`${nodeUrl}/v1/kv/${key}`, { method, body });
    ok(response.ok, await response.text());
  };
  const readAll = async () => {
    const paths = ["/plain", "/expiring", "/deleted", "/created", "?prefix=plain"];
    const texts = await Promise.all(paths.map((path) => get(`/v1/kv${path}`)));
    return texts.map((text) => /key_not_found|old|new/.exec(text)?.[0]);
  };
  for (const key of ["plain", "expiring?ttl=1h", "deleted?ttl=1h"]) await write("PUT", key, "old");
  deepEqual(await readAll(), ["old", "old", "old", "key_not_found", "old"]);
  for (const key of ["plain", "expiring?ttl=1h", "created"]) await write("PUT", key, "new");
  await write("DELETE", "deleted");
  deepEqual(await readAll(), ["new", "new", "key_not_found", "new", "new"]);
}

Deno.test("the manual's excerpts come from the tested examples", () => {
  const squeeze = (text: string) => text.replaceAll(/\s+/g, " ");
  const files = ["curl.sh", "go/main.go", "Example.java", "fetch.mjs", "nginx.conf"];
  const sources = squeeze(files.map(read).join("\n"));
  const excerpts = [...manual.matchAll(/^```(?!text)\w[^\n]*\n(.*?)^```/gms)];
  ok(excerpts.length >= files.length);
  for (const [, excerpt] of excerpts) ok(sources.includes(squeeze(excerpt)), excerpt);
});

for (
  const [command, ...programs] of [
    ["bash curl.sh", "curl", "jq"],
    ["go run -C go .", "go"],
    ["java -Dfile.encoding=UTF-8 Example.java", "javac"],
    ["node node.mjs", "node"],
  ]
) {
  Deno.test(`example: ${command}`, needs("nginx", ...programs), async () => {
    ok(manual.includes(`\`${command}\``));
    await checkExample((url) => sh(`timeout 120 ${command} ${url}`, shell));
  });
}

Deno.test("Chromium runs the example, and never reads a stale value", {
  ignore: !isSweep || needs("nginx").ignore || (!hasChromium && !areProgramsRequired),
  // Playwright keeps pipes and timers after the browser has closed.
  sanitizeOps: false,
  sanitizeResources: false,
}, async () => {
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    const [name, type] = url.endsWith("/fetch.mjs")
      ? ["fetch.mjs", "javascript"]
      : ["browser.html", "html"];
    return new Response(read(name), { headers: { "content-type": `text/${type}` } });
  });
  const corsOrigin = `http://127.0.0.1:${site.addr.port}`;
  await using browser = await launchChromium();
  await checkExample(async (url) => {
    await using page = await browser.newPage();
    await page.goto(corsOrigin);
    await page.getByLabel("URL").fill(url);
    await page.getByLabel("Token").fill(token);
    await page.getByRole("button").click();
    return await page.getByText(/unlock:|failed:/).textContent();
  }, { corsOrigin });
  await withNode(async (_run, server) => {
    await using page = await browser.newPage();
    await page.goto(corsOrigin);
    await checkFreshness(
      server.url,
      (path) => page.evaluate(async (url) => await (await fetch(url)).text(), server.url + path),
    );
  }, { corsOrigin });
});

Deno.test(
  "nginx with proxy_cache never serves a stale value",
  needs("nginx"),
  () =>
    withNode(async (_run, server) => {
      await using nginx = await startNginx(server.url);
      await checkFreshness(server.url, async (path) => {
        const response = await fetch(nginx.url + path);
        ok(response.headers.has("x-cache"), "the cache was consulted");
        return await response.text();
      });
    }),
);

Deno.test(
  "nginx preserves keys and serves Deno KV, also below a path",
  needs("nginx"),
  () =>
    withNode(async (run, server) => {
      await using nginx = await startNginx(server.url);
      for (const base of ["", "/ankylo"]) {
        const body = `through ${base}`;
        const put = async (key: string) => {
          const url = `${nginx.url}${base}/v1/kv/${encodeURIComponent(key)}`;
          const response = await fetch(url, { method: "PUT", body });
          await response.text();
          return response.status;
        };
        for (const key of ["u/http://a", "a/../b", "a b+c%41?#", "ü".repeat(1_024)]) {
          equal(await put(key), 200);
          equal((await run(["get", key])).stdout, body, key);
        }
        equal(await put("a\0"), 400);
        equal(await put("../../../../a"), 400);
        const batch = await fetch(`${nginx.url}${base}/v1/batch`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({
            operations: [{ op: "set", key: "a\0", value: "x".repeat(2 ** 20) }],
          }),
        });
        equal((await batch.json()).results[0].status, 200);
        const program = `const kv = await Deno.openKv("${nginx.http2Url}${base}/");
        await kv.set(["k"], "${body}");
        for await (const [{ value }] of kv.watch([["k"]])) { console.log(value); Deno.exit(); }`;
        const output = await sh(`timeout 60 "$DENO" eval --no-config --unstable-kv '${program}'`, {
          env: { ...env, DENO: Deno.execPath(), DENO_KV_ACCESS_TOKEN: "any" },
        });
        equal(output, `${body}\n`);
      }
    }),
);

Deno.test(
  "Java's default client works through nginx and HAProxy",
  needs("javac", "nginx", "haproxy"),
  () =>
    withNode(async (run, server, folder) => {
      const [port] = freePorts(1);
      const { stdout } = await run(["gen", "haproxy", "--listen", `127.0.0.1:${port}`]);
      Deno.writeTextFileSync(`${folder}/haproxy.cfg`, stdout);
      await using _haproxy = await startListening(["haproxy", "-f", `${folder}/haproxy.cfg`], port);
      await using nginx = await startNginx(server.url);
      const source = read("Example.java").replace(".version(HttpClient.Version.HTTP_1_1)", "");
      ok(!source.includes("HTTP_1_1"));
      Deno.writeTextFileSync(`${folder}/Example.java`, source);
      const options = { cwd: folder, env: { ...env, ANKYLO_TOKEN: "" } };
      await sh("javac Example.java", options);
      for (const url of [nginx.url, `http://127.0.0.1:${port}`]) {
        equal(await sh(`timeout 120 java Example ${url}`, options), expected);
      }
    }),
);

Deno.test("Deno.serve() still rejects an h2c upgrade with a body", needs("curl"), async () => {
  const options = { hostname: "127.0.0.1", port: 0, onListen() {} };
  await using server = Deno.serve(options, async (request) => new Response(await request.text()));
  const send = (flag: string) =>
    sh(`curl -s ${flag} -d x -w '%{http_code}' http://127.0.0.1:${server.addr.port}`, shell);
  equal(await send("--http1.1"), "x200");
  equal(await send("--http2-prior-knowledge"), "x200");
  equal(await send("--http2"), "400", "Deno has fixed this: remove the h2c advice from docs/");
});

Deno.test("Deno.serve() still sends no 100 Continue over HTTP/2", needs("curl"), async () => {
  const options = { hostname: "127.0.0.1", port: 0, onListen() {} };
  await using server = Deno.serve(options, async (request) => new Response(await request.text()));
  const statusesOf = async (flag: string) => {
    const url = `http://127.0.0.1:${server.addr.port}`;
    const text = await sh(`curl -si ${flag} -H 'Expect: 100-continue' -d x ${url}`, shell);
    return text.match(/(?<=^HTTP\S+ )\d+/gm);
  };
  const advice = "Deno has fixed this: remove the advice on Expect from docs/";
  deepEqual(await statusesOf("--http2-prior-knowledge"), ["200"], advice);
  deepEqual(await statusesOf("--http1.1 --expect100-timeout 60"), ["100", "200"]);
});
