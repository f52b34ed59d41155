/**
 * The client on Node, on Bun and in Chromium. Those that are not installed are left out.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { hasChromium, launchChromium } from "../support/chromium.ts";
import { withNode } from "../server/cli/harness.ts";
import { isLongRun } from "../support/share.ts";
import { examples } from "./examples.ts";

const root = new URL("../../", import.meta.url).pathname;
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
async function transpile(folder: string): Promise<void> {
  const sources = [...Deno.readDirSync(`${root}client`)].map(({ name }) => `client/${name}`)
    .filter((path) => path.endsWith(".ts"));
  const files = [
    ...sources,
    "tests/client/examples.ts",
    "tests/client/document_examples.ts",
    `${main}.ts`,
  ];
  await run([Deno.execPath(), "transpile", "--no-check", "--outdir", folder, ...files], root);
  for (const file of files) {
    const path = `${folder}/${file.replace(/ts$/, "js")}`;
    const text = (await Deno.readTextFile(path)).replaceAll(/(from ".*)\.ts"/g, '$1.js"');
    // Node 20 does not know `using`. The client's end is the mirror's too.
    await Deno.writeTextFile(path, text.replaceAll("await using", "const"));
  }
  await Deno.writeTextFile(`${folder}/package.json`, '{ "type": "module" }');
}

for (const [program, versionMin] of [["node", 20], ["bun", 1]] as const) {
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
      await using browser = await launchChromium();
      const page = await browser.newPage();
      await page.goto(corsOrigin, { timeout: 120_000 });
      const seen = await page.evaluate(`(${pageProgram})("${url}")`);
      deepEqual(seen, [true, [0, 255], 1, "conflict", "a/hits", "a/end", 3, 3]);
    }, { corsOrigin, accessToken });
  },
});
