/**
 * The dashboard in a real browser, against a real node.
 *
 * It needs Chromium: that of `CHROMIUM`, or one on the `PATH`.
 *
 * @module
 */
import { equal, match } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.64.1";
import { placeNames } from "../../../server/dashboard/core/place.js";
import { hasChromium, launchChromium } from "../../chromium.ts";
import { spawnServe, withFolder } from "../cli/serve_process.ts";

const reason = hasChromium ? "" : " (left out: there is no Chromium)";

/** A machine under load is slow, and only a page that never answers fails. */
const answerMsMax = 120_000;
/** Places where axe-core looks for barriers. It takes seconds for each. */
const judgedPlaces = ["overview"];
const token = "a-token-for-the-page";

Deno.test({
  name: `dashboard: a browser shows a node, and brings an old value back${reason}`,
  ignore: !hasChromium,
  // The driver of the browser keeps some open for the next one.
  sanitizeOps: false,
  sanitizeResources: false,
  fn: () => withFolder(inBrowser),
});

async function inBrowser(folder: string): Promise<void> {
  const { default: axe } = await import("npm:axe-core@4.14.1/axe.min.js", {
    with: { type: "text" },
  });
  await Deno.writeTextFile(`${folder}/tokens`, `page:${token}\n`);
  const node = await spawnServe(folder, ["--access-token-file", `${folder}/tokens`]);
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(answerMsMax);
    await page.goto(node.url);
    await page.fill("input[name=token]", token);
    await page.keyboard.press("Enter");
    await page.waitForSelector(".headline");
    // A browser notes the answers 401 from before the token.
    const complaints: string[] = [];
    page.on("console", (message) => void complaints.push(message.text()));
    page.on("pageerror", (error) => void complaints.push(String(error)));
    equal((await page.textContent(".headline h1"))?.trim(), "Running alone");

    const settings = `${node.url}/v1/kv/settings/theme`;
    const headers = { authorization: `Bearer ${token}` };
    for (const body of ["moss <b>1</b>", "iris"]) {
      equal((await fetch(settings, { method: "PUT", headers, body })).ok, true);
    }
    await bringBack(page);
    equal(await (await fetch(settings, { headers })).text(), "moss <b>1</b>");

    const barriers: string[] = [];
    for (const name of placeNames) {
      await page.keyboard.press("g");
      await page.keyboard.press(name[0]);
      await page.waitForSelector(`nav a[href="#/${name}"][aria-current=page]`);
      await page.waitForSelector("main table, main .tree, main .events, main .command");
      await page.keyboard.press("t");
      if (!judgedPlaces.includes(name)) continue;
      await page.evaluate(axe);
      const found = await page.evaluate("axe.run().then(({ violations }) => violations)");
      for (const { id, nodes } of found as { id: string; nodes: { html: string }[] }[]) {
        barriers.push(`${name}: ${id}: ${nodes[0].html.slice(0, 200)}`);
      }
    }
    equal([...complaints, ...barriers].join("\n"), "");
  } finally {
    await browser.close();
    node.child.kill("SIGTERM");
    await node.finish();
  }
}

/** Finds a key by its beginning, goes one version back, and makes it the newest one. */
async function bringBack(page: Page): Promise<void> {
  await page.keyboard.press("Control+k");
  await page.waitForSelector(".palette input:focus");
  await page.keyboard.type("settings/th");
  await page.waitForSelector("#found .mono");
  await page.keyboard.press("Enter");
  await page.waitForSelector(".versions li:nth-child(2)");
  match(await page.textContent(".value") ?? "", /iris/);
  await page.click(".versions li:nth-child(2) button");
  await page.waitForSelector(".past-time");
  match(await page.textContent(".value") ?? "", /moss <b>1<\/b>/);
  await page.keyboard.press("r");
  await page.waitForSelector(".toast button");
}
