/**
 * The dashboard's tree, searches and query downloads in Chromium, with more keys than fit a page.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { type Caller, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";

interface Visit {
  readonly page: Page;
  readonly root: Caller;
  logIn(secret: string): Promise<Page>;
}

const orderCount = isSweep ? 25_000 : 10_500;
const orders = Array.from({ length: orderCount }, (_, at) => ({
  key: `order/${at}`,
  value: {
    price: at * 7_919 % 1_000,
    city: ["Graz", "Linz", "Wien"][at % 3],
    box: { side: at % 2 },
    ...at % 4 === 0 && { note: at % 20 === 0 ? {} : "fragile" },
  },
}));
const sessions = Array.from({ length: 500 }, (_, at) => `session:${at}`);
const others = [
  "app:session:1",
  "a/b:c",
  "log/2027-01-09T13:00:00",
  "note",
  "note ",
  "url:https://a.example/b",
];

Deno.test({
  name: "dashboard: a browser counts, finds and downloads many keys",
  ignore: !hasChromium || !isLongRun,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using nodes = new Nodes();
    const { root } = await nodes.start();
    const entries = [...orders, ...[...sessions, ...others].map((key) => ({ key, value: 1 }))];
    for (let start = 0; start < entries.length; start += 1_000) {
      const mutations = entries.slice(start, start + 1_000).map((one) => ({ op: "set", ...one }));
      await root.http("POST /v1/txn", { body: { mutations } });
    }
    await using browser = await launchChromium();
    const errors: string[] = [];
    const logIn = async (secret: string): Promise<Page> => {
      const page = await browser.newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(60_000);
      page.on("pageerror", (error) => void errors.push(String(error)));
      page.on("response", (one) => void (one.status() === 403 && errors.push(one.url())));
      await page.addInitScript("AbortSignal.timeout = () => new AbortController().signal;");
      await page.setExtraHTTPHeaders({ "ankylo-timeout": "1m" });
      await page.goto(`${root.url}/#/keys`);
      await page.fill("input[name=token]", secret);
      await page.keyboard.press("Enter");
      return page;
    };
    const visit = { page: await logIn(rootToken), root, logIn };
    await test.step("folders end at colons, and are counted one at a time", () => browse(visit));
    await test.step("patterns and text with spaces find keys", () => search(visit));
    await test.step("the palette finds them too, and offers the rest", () => usePalette(visit));
    await test.step("a sorted download has all results", () => download(visit));
    await test.step("objects are told from missing fields", () => group(visit));
    await test.step({
      name: "a limited token counts and finds only its keys",
      ignore: !isSweep,
      fn: () => browseLimited(visit),
    });
    deepEqual(errors, []);
  },
});

async function browse({ page }: Visit): Promise<void> {
  let runningCount = 0, runningCountMax = 0;
  // The first count waits until all folders are open.
  const opened = Promise.withResolvers<void>();
  await page.route(/count_only/, async (route) => {
    runningCountMax = Math.max(runningCountMax, ++runningCount);
    await opened.promise;
    const response = await route.fetch();
    runningCount--;
    await route.fulfill({ response });
  });
  for (const name of ["session:", "order/", "log/", "a/", "b:"]) await item(page, name).click();
  opened.resolve();
  const counts = { "session:": 500, "order/": orderCount, "log/": 1, "a/b:": 1 };
  for (const [folder, count] of Object.entries(counts)) await seesCount(page, folder, count);
  equal(runningCountMax, 1);
  await page.unrouteAll({ behavior: "wait" });
  for (const name of ["c", "2027-01-09T13:00:00"]) await item(page, name).waitFor();
  await inspectInSweep(page, "tree");
}

async function search({ page }: Visit): Promise<void> {
  const find = async (text: string, title: string): Promise<string[]> => {
    await page.getByLabel("Search keys").fill(text);
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: title, exact: true }).waitFor();
    return await page.locator(".matches a").allTextContents();
  };
  deepEqual(
    await find("session:* ", "100 keys matching “session:*” so far"),
    sessions.toSorted().slice(0, 100),
  );
  await page.getByRole("button", { name: "Search further" }).click();
  await page.getByRole("heading", { name: "200 keys matching" }).waitFor();
  deepEqual(await page.locator(".matches a").allTextContents(), sessions.toSorted().slice(0, 200));
  deepEqual(await find("note ", "2 keys with “note”"), ["note ", "note"]);
  await inspectInSweep(page, "found");
  await page.setViewportSize({ width: 390, height: 700 });
  const box = await page.locator(".matches a").first().boundingBox();
  ok(box !== null && box.y < 700, JSON.stringify(box));
  await page.getByRole("link", { name: "Back to all keys" }).click();
  await item(page, "session:").waitFor();
  await page.setViewportSize({ width: 1_280, height: 900 });
}

async function usePalette({ page }: Visit): Promise<void> {
  const find = async (text: string, last: string): Promise<string[]> => {
    await page.fill(".palette input", text);
    await page.locator("#found:has(.mono) li:last-child", { hasText: last }).waitFor();
    return await page.locator("#found .mono").allTextContents();
  };
  await page.keyboard.press("Control+k");
  deepEqual(await find("session:*", "More keys that match"), sessions.toSorted().slice(0, 8));
  await inspectInSweep(page, "palette");
  deepEqual(await find("session:499 ", "Keys that contain “session:499”"), ["session:499"]);
  await page.keyboard.press("Enter");
  await page.locator(".tree [aria-selected=true]", { hasText: "499" }).waitFor();
}

async function download({ page, root }: Visit): Promise<void> {
  await page.goto(`${root.url}/#/query`);
  await page.getByLabel("Key prefix").fill("order/ ");
  await page.getByLabel("Order by").fill("-price, city");
  await page.getByLabel("Select fields").fill("price");
  await page.keyboard.press("Enter");
  const compare = (left: string, right: string) => Number(left > right) - Number(left < right);
  const sorted = orders.toSorted((left, right) =>
    right.value.price - left.value.price || compare(left.value.city, right.value.city) ||
    compare(left.key, right.key)
  );
  deepEqual(await downloadCsv(page), [
    '"(key)","price"',
    ...sorted.map(({ key, value }) => `"${key}",${value.price}`),
  ]);
}

async function group({ page, root }: Visit): Promise<void> {
  const labelsOf = async (fields: string, title: string): Promise<string[]> => {
    await page.goto(`${root.url}/#/query?prefix=order/&run=1&group=${fields}`);
    await page.getByRole("heading", { name: title, exact: true }).waitFor();
    return await page.locator("tbody td.cell").allTextContents();
  };
  deepEqual(await labelsOf("box", "1 group"), ["(object)"]);
  await page.getByText("holds objects").waitFor();
  deepEqual(await downloadCsv(page), ['"box","count"', `"(object)",${orderCount}`]);
  const mixed = `(${digitsOf(orderCount / 20)} objects, ${digitsOf(orderCount / 4)} missing)`;
  deepEqual(await labelsOf("box.side,note", "3 groups"), [
    "1",
    "(missing)",
    "0",
    mixed,
    "0",
    "fragile",
  ]);
  await inspectInSweep(page, "object_groups");
}

async function browseLimited({ root, logIn }: Visit): Promise<void> {
  const prefixes = ["session:1", "session:3"];
  const rights = prefixes.map((prefix) => ({ prefix, can: "read", partial: true }));
  const { token } = await root.http("POST /v1/admin/tokens", { body: { name: "web", rights } });
  const page = await logIn(token);
  await item(page, "session:").click();
  await seesCount(page, "session:", 222);
  for (const [text, title] of [["order/*", "0 keys matching"], ["session:?", "2 keys matching"]]) {
    await page.getByLabel("Search keys").fill(text);
    await page.keyboard.press("Enter");
    await page.locator("section", { hasText: new RegExp(`^${title}.*all 222 searched`) }).waitFor();
  }
}

function item(page: Page, name: string) {
  return page.getByRole("treeitem", { name, exact: true });
}

function digitsOf(count: number): string {
  return count.toLocaleString("en-US");
}

async function seesCount(page: Page, folder: string, count: number): Promise<void> {
  await page.locator(`[data-folder="${folder}"] .count:text-is("${digitsOf(count)}")`).waitFor();
}

async function downloadCsv(page: Page): Promise<string[]> {
  const [file] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Download CSV" }).click(),
  ]);
  return (await Deno.readTextFile(await file.path())).trim().split("\r\n");
}

async function inspectInSweep(page: Page, name: string): Promise<void> {
  if (isSweep) await inspect(page, name);
}
