/**
 * The client on Node, on Bun and in Chromium. Those that are not installed are left out.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { hasChromium, launchChromium } from "../support/chromium.ts";
import { withNode } from "../server/cli/harness.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { transpileClient } from "../support/transpiled_client.ts";
import { examples } from "./examples.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const main = "tests/client/node_main";

/** Returns the major version of a program; 0 without it. */
function versionOf(program: string): number {
  try {
    const { stdout } = new Deno.Command(program, { args: ["--version"] }).outputSync();
    return Number(/\d+/.exec(new TextDecoder().decode(stdout)));
  } catch {
    return 0;
  }
}

async function run([program, ...args]: readonly string[], cwd: string): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args, cwd }).output();
  const text = new TextDecoder().decode(stdout);
  ok(success, text + new TextDecoder().decode(stderr));
  return text;
}

/** Writes the client and its examples into a folder, as JavaScript. */
function transpile(folder: string): Promise<void> {
  const names = ["examples", "document_examples", "node_main", "transport_cases"];
  return transpileClient(folder, { files: names.map((name) => `tests/client/${name}.ts`) });
}

for (const [program, versionMin] of [["node", 26], ["bun", 1]] as const) {
  Deno.test({
    name: `the examples run on ${program}, in memory and on a node of the database`,
    ignore: versionOf(program) < versionMin,
    fn: () =>
      withNode(async (_run, { url }, folder) => {
        await transpile(`${folder}/js`);
        const text = await run([program, `${main}.js`, url], `${folder}/js`);
        equal(text.trim().split("\n").length, Object.keys(examples).length, text);
      }),
  });
}

for (const command of [["node"], ["deno", "run", "-A"], ["bun"]]) {
  const [name, ...flags] = command;
  const program = name === "deno" ? Deno.execPath() : name;
  Deno.test({
    name: `on ${name}, undici sends, returns and fails as fetch does`,
    ignore: versionOf(program) < (name === "node" ? 26 : 1),
    fn: () =>
      withFolder(async (folder) => {
        await transpile(folder);
        const args = ["tests/client/transport_cases.js", `${root}tests/client/failure_cases.json`];
        if (hasOpenssl) args.push(JSON.stringify(await certificates("node", "IP:127.0.0.1")));
        equal(await run([program, ...flags, ...args], folder), "ok\n");
      }),
  });
}

const accessToken = "a-token-for-the-page";

/** Each method and header of the client needs the node's leave. */
const pageProgram = `async (url) => {
  const { connect } = await import("/client/mod.js");
  const db = connect(url, { token: "${accessToken}", timeout: "2m" });
  const from = await db.set("a/bytes", new Uint8Array([0, 255]));
  const seen = [db.session >= from, [...await db.get("a/bytes")], await db.add("a/hits")];
  seen.push(await db.set("a/hits", 0, { ifVersion: null }).catch(({ code }) => code));
  await db.transaction(async (tx) => tx.set("a/end", await tx.get("a/hits")));
  for await (const { key } of db.watch({ prefix: "a/" }, { from })) {
    seen.push(key);
    if (key === "a/end") break;
  }
  return [...seen, (await db.list({}).toArray()).length, await db.deleteAll({ prefix: "a/" })];
}`;

Deno.test({
  name: "a page of another origin uses the client in Chromium",
  ignore: !hasChromium || !isLongRun,
  // The driver of the browser keeps some open for the next one.
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    let scripts = "";
    await using site = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      ({ url }) =>
        url.endsWith(".js")
          ? new Response(Deno.readTextFileSync(scripts + new URL(url).pathname), {
            headers: { "content-type": "text/javascript" },
          })
          : new Response("A page"),
    );
    const corsOrigin = `http://127.0.0.1:${site.addr.port}`;
    await withNode(async (_run, { url }, folder) => {
      scripts = `${folder}/js`;
      await transpile(scripts);
      // The packages' import conditions do this.
      Deno.renameSync(`${scripts}/client/http/default_web.js`, `${scripts}/client/http/default.js`);
      await using browser = await launchChromium();
      const page = await browser.newPage();
      await page.goto(corsOrigin, { timeout: 120_000 });
      const seen = await page.evaluate(`(${pageProgram})("${url}")`);
      deepEqual(seen, [true, [0, 255], 1, "conflict", "a/hits", "a/end", 3, 3]);
    }, { corsOrigin, accessToken });
  },
});
