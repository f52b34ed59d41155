/**
 * The dashboard in Chromium, while its cluster loses nodes.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import axe from "npm:axe-core@4.14.1/axe.min.js" with { type: "text" };
import type { Page } from "npm:playwright-core@1.64.1";
import { placeNames } from "../../server/dashboard/core/place.js";
import { launchChromium } from "../chromium.ts";
import { put } from "../cluster/cluster_life.ts";
import { tell, timed, trial } from "./trials.ts";

trial("the dashboard tells of a killed leader and a lost majority, and has no barriers", [
  "chromium",
], async ({ folder, stack, startCluster }) => {
  const cluster = await startCluster({ arguments: ["--archive", `file://${folder}/archive`] });
  const browser = stack.use(await launchChromium());
  const page = await browser.newPage({ reducedMotion: "reduce" });
  page.setDefaultTimeout(60_000);
  const found: string[] = [];
  page.on("pageerror", (error) => void found.push(String(error)));
  const leader = await cluster.leader();
  const [asked, other] = cluster.nodes.filter((node) => node !== leader);
  await timed("100 overviews", async () => {
    for (let count = 0; count < 100; count++) await (await asked.ask("/v1/overview")).bytes();
  });
  await page.goto(asked.url);
  await page.waitForSelector(".headline");
  tell(`the first page: ${await page.evaluate("Math.round(performance.now())")} ms`);
  await page.evaluate(axe);
  const says = async (text: RegExp) => {
    await page.locator(".headline h1", { hasText: text }).waitFor();
    found.push(...await barriers(page, String(text)));
  };
  // A disk of the machine may be nearly full.
  const well = /All is well|look at this/;
  await says(well);
  await leader.kill();
  await says(/nothing to spare/);
  await other.kill();
  await says(/Writes have stopped/);
  for (const node of [leader, other]) node.start();
  await says(well);

  for (const value of ["Ada", "Grace"]) await put(asked, "user/1", value);
  for (const width of [1_280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    for (const name of placeNames) {
      await page.keyboard.type(`g${name[0]}`);
      await page.waitForSelector(`nav a[href="#/${name}"][aria-current=page]`);
      await page.waitForSelector("main table, main .tree, main .events, main .command");
      found.push(...await barriers(page, `${name} at ${width}`));
    }
    await page.evaluate('location.hash = "#/keys/user/1"');
    await page.waitForSelector(".versions li:nth-child(2)");
    found.push(...await barriers(page, `a key at ${width}`));
    // The other one of dark and light.
    await page.keyboard.press("t");
  }

  await page.keyboard.type("go");
  await asked.kill();
  await page.locator(".notice", { hasText: "does not answer" }).getByRole("link").first().waitFor();
  found.push(...await barriers(page, "its own node is silent"));
  deepEqual(found, []);
});

async function barriers(page: Page, where: string): Promise<string[]> {
  const found: { id: string; nodes: { html: string }[] }[] = await page.evaluate(
    "axe.run().then(({ violations }) => violations)",
  );
  const isTooWide = await page.evaluate("document.documentElement.scrollWidth > innerWidth");
  return [
    ...found.map(({ id, nodes }) => `${id}: ${nodes[0].html.slice(0, 200)}`),
    ...(isTooWide ? ["too wide"] : []),
  ]
    .map((text) => `${where}: ${text}`);
}
