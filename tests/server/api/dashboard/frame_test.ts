/**
 * What holds on every page of the dashboard: logging in, failed reads, errors in drawing, and a phone's width.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { placeNames } from "../../../../server/api/dashboard/core/place.js";
import { rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { hasChromium, launchChromium } from "../../../support/chromium.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";

Deno.test({
  name: "dashboard: no error is a dead end",
  ignore: !hasChromium || !isLongRun,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using nodes = new Nodes();
    const { root } = await nodes.start({ archive: `file://${nodes.newPath()}` });
    await root.client((db) => db.set("shop/a", { price: 1 }));
    await using browser = await launchChromium();
    const open = async (script = ""): Promise<Page> => {
      const page = await browser.newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(120_000);
      await page.addInitScript(
        `AbortSignal.timeout = () => new AbortController().signal; ${script}`,
      );
      await page.goto(root.url);
      return page;
    };
    const loggedIn = `sessionStorage.setItem("ankylo-token", "${rootToken}")`;

    await test.step("a pasted token works, or the form says why not", async () => {
      await using page = await open(`sessionStorage.setItem("ankylo-token", "a\\u200bb")`);
      const logIn = async (text: string) => {
        await page.fill("input[name=token]", text);
        await page.keyboard.press("Enter");
      };
      for (const text of [`“${rootToken}”`, `Bearer ${rootToken}`, "a".repeat(40_000), ""]) {
        await logIn("unknown");
        await page.getByText("This token is unknown").waitFor();
        await logIn(text);
        await page.getByText("Paste only the token").waitFor();
      }
      await logIn(`\ufeff ${rootToken.slice(0, 4)}\u00ad${rootToken.slice(4)}\u200b\u00a0`);
      await page.locator(".who").waitFor();
    });

    await test.step("an error in drawing stays in its page", async () => {
      await using page = await open(loggedIn);
      await page.route("**/v1/shards?*", (route) => route.fulfill({ json: { shards: [null] } }));
      await show(page, "cluster");
      await page.getByText("cannot be shown").first().waitFor();
      await show(page, "keys/shop/a");
      await page.locator(".value", { hasText: "price" }).waitFor();
      equal(await page.getByText("cannot be shown").count(), 0);
    });

    await test.step({
      name: "each failed read is shown",
      ignore: !isSweep,
      async fn() {
        const silent: string[] = [];
        for (const place of [...placeNames, "keys/shop/a", "cluster/node1"]) {
          await using page = await open(loggedIn);
          for (const path of await pathsReadBy(page, place)) {
            await page.route(
              (url) => url.pathname === path,
              (route) => route.fulfill({ status: 500, json: { status: 500, detail: "Planned" } }),
            );
            await page.reload();
            await page.getByText("Planned").first().waitFor({ timeout: 20_000 })
              .catch(() => silent.push(`${place}: ${path}`));
            await page.unrouteAll({ behavior: "ignoreErrors" });
          }
        }
        deepEqual(silent, []);
      },
    });

    await test.step("a phone shows every cell of a table", async () => {
      await using page = await open(loggedIn);
      await page.setViewportSize({ width: 390, height: 900 });
      for (const place of ["cluster", "storage", "backups", "activity"]) {
        await show(page, place);
        await page.locator("td").first().waitFor();
        const hidden = await page.evaluate(
          `[...document.querySelectorAll("td")].filter((cell) => cell.textContent.trim() &&
            !cell.checkVisibility()).map((cell) => cell.dataset.title)`,
        );
        deepEqual(hidden, [], place);
      }
    });
  },
});

async function show(page: Page, place: string): Promise<void> {
  await page.evaluate(`location.hash = "#/${place}"`);
  await page.locator(`nav a[href="#/${place.split("/")[0]}"][aria-current]`).waitFor();
}

/** Returns the paths that a page reads until the frame has polled twice. */
async function pathsReadBy(page: Page, place: string): Promise<string[]> {
  await show(page, place);
  const paths = new Set<string>();
  page.on("request", (request) => void paths.add(new URL(request.url()).pathname));
  await page.reload();
  for (let count = 0; count < 2; count++) await page.waitForResponse("**/v1/overview");
  ok(paths.has("/v1/overview"));
  return [...paths].filter((path) => /^\/v1\/(?!token$|overview$)/.test(path));
}
