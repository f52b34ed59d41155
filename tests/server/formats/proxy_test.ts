import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { proxyNote, proxyVariables } from "../../../server/formats/proxy.ts";
import { fewOf } from "../../support/share.ts";
import { mockProxy } from "./mock_proxy.ts";
import { launcherFlags } from "../../support/command_process.ts";

const root = new URL("../../../", import.meta.url);

/** Runs Deno with only the given proxy variables. @returns All its output. */
async function deno(args: string[], variables: Record<string, string>): Promise<string> {
  const inherited = Object.entries(Deno.env.toObject()).filter(([name]) =>
    !proxyVariables.includes(name)
  );
  const env = {
    ...Object.fromEntries(inherited),
    NO_COLOR: "1",
    DENO_NO_UPDATE_CHECK: "1",
    ...variables,
  };
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args,
    cwd: root,
    clearEnv: true,
    env,
  }).output();
  return new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
}

Deno.test("proxyNote() names the proxy that applies, without its password", () => {
  const note = (url: string, variables: Record<string, string>) =>
    proxyNote(url, (name) => variables[name]);
  const http_proxy = "http://ada:p@ss@proxy:3128";
  match(note("http://db", { http_proxy }), /proxy http:\/\/proxy:3128 from http_proxy;/);
  match(note("https://db", { HTTPS_PROXY: "a:1", ALL_PROXY: "b:1" }), /b:1 from ALL_PROXY/);
  equal(note("https://db", { http_proxy }), "");
  const no_proxy = "example.com, .internal,10.0.0.0/8,fd00::/8,1.1.1.1/99";
  const isDirect = (host: string) => note(`http://${host}:1`, { http_proxy, no_proxy }) === "";
  const direct = [
    "localhost",
    "127.9.9.9",
    "[::1]",
    "a.example.com",
    "internal",
    "10.1.2.3",
    "[fd00::1]",
  ];
  deepEqual(direct.filter((host) => !isDirect(host)), []);
  deepEqual(["notexample.com", "11.0.0.1", "1.1.1.1", "127.0.0.1.example"].filter(isDirect), []);
});

Deno.test("a program that embeds the client or a node reaches only loopback directly", async () => {
  await using proxy = mockProxy();
  await using target = mockProxy(404);
  const program = `import { connect } from "${root}client/mod.ts";
    import { trustingFetch } from "${root}server/formats/trusting_fetch.ts";
    for (const url of ["${target.url}", "http://db.invalid"]) {
      await trustingFetch().fetch(url + "/pooled", {});
      await trustingFetch(undefined, { isPooled: false }).fetch(url + "/own", {});
    }
    await connect("${target.url}", { routing: false }).get("a").catch(() => {});
    console.log(Deno.env.get("NO_PROXY"));
    Deno.exit();`;
  const variables = { HTTP_PROXY: proxy.url, NO_PROXY: "own.invalid" };
  equal(await deno(["eval", "--no-config", program], variables), "own.invalid\n");
  deepEqual(proxy.requests, ["GET http://db.invalid/pooled", "GET http://db.invalid/own"]);
  ok(target.requests.length >= 3, target.requests.join());
});

const commands: Record<string, (url: string) => string[]> = {
  get: (url) => ["get", "a", "--url", url],
  import: (url) => ["import", url.replace("http:", "etcd:"), "--dry-run", "--url", url],
  "archive check": (url) => ["archive", "check", "--from", `s3://b?endpoint=${url}`],
};
for (const [name, argsOf] of fewOf(1, Object.entries(commands))) {
  Deno.test(`ankylo ${name} bypasses the proxy for loopback, and otherwise names it`, async () => {
    await using proxy = mockProxy(403);
    await using target = mockProxy(403);
    const keys = { AWS_ACCESS_KEY_ID: "a", AWS_SECRET_ACCESS_KEY: "b" };
    const run = (url: string) =>
      deno(["run", launcherFlags, "-A", "server/main.ts", ...argsOf(url)], {
        http_proxy: proxy.url,
        ...keys,
      });
    doesNotMatch(await run(target.url), /via the proxy/);
    deepEqual([proxy.requests, target.requests.length > 0], [[], true]);
    match(await run("http://db.invalid:1234"), /via the proxy \S+ from http_proxy/);
    ok(proxy.requests.length > 0);
  });
}
