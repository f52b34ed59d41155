/**
 * The dashboard in Chromium, in the states that one node cannot show.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import axe from "npm:axe-core@4.14.2/axe.min.js" with { type: "text" };
import type { Page } from "npm:playwright-core@1.66.1";
import { placeNames } from "../../server/api/dashboard/core/place.js";
import { barriers, launchChromium } from "../support/chromium.ts";
import { put } from "../cluster/cluster_life.ts";
import { runCommand } from "../support/command_process.ts";
import { spawnServe } from "../support/server_process.ts";
import { eventually, tell, timed, type Trial, trial } from "./trials.ts";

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
  const well = /Healthy|with warnings/;
  await says(well);
  await leader.kill();
  await says(/no fault tolerance/);
  await other.kill();
  await says(/Writes are unavailable/);
  for (const node of [leader, other]) node.start();
  await says(well);

  for (const value of ["Ada", "Grace"]) await put(asked, "user/1", value);
  const job = await (await other.ask("/v1/admin/check", { method: "POST" })).json();
  await page.keyboard.type("ga");
  await page.locator(".job", { hasText: job.id }).getByText("done").waitFor();
  for (const width of [1_280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    for (const name of placeNames) {
      await page.keyboard.type(`g${name[0]}`);
      await page.waitForSelector(`nav a[href="#/${name}"][aria-current=page]`);
      await page.waitForSelector("main table, main .tree, main .events, main .command, main form");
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
  await page.locator(".notice", { hasText: "is unreachable" }).getByRole("link").first().waitFor();
  found.push(...await barriers(page, "its own node is silent"));
  deepEqual(found, []);
});

trial("the dashboard of a standby is read only until that is promoted", [
  "chromium",
], async (given) => {
  const archive = `file://${given.folder}/archive`;
  const first = await given.startCluster({ nodeCount: 1, arguments: ["--archive", archive] });
  await put(first.nodes[0], "user/1", "Ada");
  const url = await startNode(given, ["--follow", archive]);
  const page = await openPage(given, url);
  await page.locator(".headline h1", { hasText: /^(Standby|.*with warnings)$/ }).waitFor();
  const found = await barriers(page, "a standby");
  await page.setViewportSize({ width: 390, height: 800 });
  await page.evaluate('location.hash = "#/keys/user/1"');
  await page.locator(".value", { hasText: "Ada" }).waitFor();
  await page.locator(".top").getByText("read only").waitFor();
  deepEqual(await page.locator(".deeds :disabled:visible").allInnerTexts(), [
    "Edit",
    "Set TTL",
    "Delete",
  ]);
  found.push(...await barriers(page, "a key of a standby"));

  await first.nodes[0].kill();
  await runCommand("promote-standby", "--url", url);
  await page.getByText("read only").waitFor({ state: "detached" });
  await page.keyboard.press("x");
  await page.locator(".toast", { hasText: "was deleted" }).waitFor();
  deepEqual(found, []);
});

trial("the dashboard says why a token does not open it", ["chromium"], async (given) => {
  Deno.writeTextFileSync(`${given.folder}/tokens`, "db.shop:of-one-database\nweb:of-everything\n");
  const url = await startNode(given, ["--access-token-file", `${given.folder}/tokens`]);
  const page = await openPage(given, url);
  const answers = {
    "unknown": /token is unknown/,
    "of-one-database": /only for the Deno KV database shop/,
    "of-everything": /Replication lag/,
  };
  for (const [token, answer] of Object.entries(answers)) {
    await page.fill("input[name=token]", token);
    await page.keyboard.press("Enter");
    await page.getByText(answer).waitFor();
    deepEqual(await barriers(page, token), []);
  }
});

trial("the dashboard gathers 50 nodes and 64 shards", ["chromium"], async (given) => {
  const page = await openPage(given, await startNode(given, ["--shards", "64"]));
  // So many processes do not fit on a small machine: the answer of one is multiplied.
  await page.route("**/v1/overview", async (route) => {
    const overview = await (await route.fetch()).json();
    const nodes = Array.from({ length: 50 }, (_, index) => ({
      ...overview.nodes[0],
      name: `node${index + 1}`,
      zone: "abc"[index % 3],
    }));
    await route.fulfill({ json: { ...overview, nodes } });
  });
  await page.getByText("45 more nodes").waitFor();
  await page.keyboard.type("gc");
  await page.getByText("the 20 least healthy").waitFor();
  await eventually(async () => equal(await page.locator(".plate.thin").count() >= 64, true));
  equal(await page.locator(".zone").count(), 3);
  equal(await page.locator(".fleet button").count(), 50);
  deepEqual(await barriers(page, "50 nodes"), []);
  await page.unrouteAll({ behavior: "wait" });
});

/** Starts a lone node. @returns Its URL. */
async function startNode({ folder, stack }: Trial, flags: string[]): Promise<string> {
  const node = await spawnServe(folder, flags);
  stack.defer(async () => {
    await node.stop();
  });
  return node.url;
}

async function openPage({ stack }: Trial, url: string): Promise<Page> {
  const page = await stack.use(await launchChromium()).newPage({ reducedMotion: "reduce" });
  page.setDefaultTimeout(60_000);
  await page.goto(url);
  await page.evaluate(axe);
  return page;
}
