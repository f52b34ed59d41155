/**
 * The dashboard's pages in Chromium while they have no data to show: loading, failed, missing or forbidden.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { placeNames } from "../../../../server/api/dashboard/core/place.js";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isSweep } from "../../../support/share.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const keyPages = ["keys/shop/a", "keys/."];
const failure = { status: 500, json: { status: 500, detail: "Planned failure" } };

Deno.test({
  name: "dashboard: a page without data is accessible",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      const node = await spawnServe(folder, []);
      stack.defer(async () => {
        await node.stop();
      });
      const browser = stack.use(await launchChromium());
      const open = async (places: string[], prepare: (page: Page) => unknown, shown: string) => {
        await using page = await browser.newPage({ reducedMotion: "reduce" });
        page.setDefaultTimeout(120_000);
        await page.addInitScript("AbortSignal.timeout = () => new AbortController().signal;");
        await page.setExtraHTTPHeaders({ "ankylo-timeout": "2m" });
        await prepare(page);
        for (const place of places) {
          await page.goto("about:blank");
          await page.goto(`${node.url}/#/${place}`);
          await page.locator(shown).first().waitFor();
          await inspect(page, `empty_${place.replaceAll("/", "_")}`);
          if (keyPages.includes(place)) {
            equal(await page.locator(".key-title .back").count(), 1, place);
          }
        }
      };
      const data = /\/v1\/(?!token$|overview$)/, all = [...placeNames, ...keyPages];
      const hold = (url: RegExp) => (page: Page) => page.route(url, () => {});
      const fail = (url: RegExp) => (page: Page) =>
        page.route(url, (route) => route.fulfill(failure));
      const restrict = (page: Page) =>
        page.route("**/v1/token", async (route) => {
          const who = await (await route.fetch({ timeout: 120_000 })).json();
          await route.fulfill({ json: { ...who, rights: [{ prefix: "news/", can: "read" }] } });
        });
      await test.step("before the first response", () => open(["query"], hold(/\/v1\//), "main"));
      await test.step("without the node", () => open(["query"], fail(/\/v1\//), ".nothing"));
      await test.step("while loading", () => open(all, hold(data), ".fresh"));
      await test.step("after an error", async () => {
        await open(["keys", "workers", "replication"], fail(data), "text=Planned failure");
        await open(keyPages, fail(data), ".nothing:has-text('Planned failure')");
        await open(["overview", "cluster", "storage", "backups", "activity"], fail(data), ".fresh");
      });
      await test.step("without the key", () => open(keyPages, () => {}, "text=There is no key"));
      await test.step("without permission", () =>
        open(["storage", "keys/shop/a"], restrict, "text=/(It|The token) has/"));
    }),
});
