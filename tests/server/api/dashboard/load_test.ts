/**
 * The dashboard's ranking of the load in Chromium.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Locator, Page } from "npm:playwright-core@1.66.1";
import { Caller, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isLongRun } from "../../../support/share.ts";

const field = '"<img src=x>"';

Deno.test({
  name: "dashboard: a browser shows who causes the load",
  ignore: !hasChromium || !isLongRun,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using nodes = new Nodes();
    const { root } = await nodes.start({ slowRequest: "0s" });
    const secretOf = async (name: string, prefix: string): Promise<string> => {
      const body = { name, rights: [{ prefix, can: "read" }] };
      return (await root.http("POST /v1/admin/tokens", { body })).token;
    };
    await root.client((db) =>
      Promise.all(
        Array.from(
          { length: 1_500 },
          (_, at) => db.set(`order/${at}`, { [JSON.parse(field)]: at }),
        ),
      )
    );
    const reports = new Caller(root.url, await secretOf("reports", "order/"));
    for (let at = 0; at < 100; at++) {
      await reports.http(`GET /v1/kv?prefix=order/&where=${encodeURIComponent(`${field}=${at}`)}`);
    }
    const shop = await secretOf("shop", "user/");
    await new Caller(root.url, shop).http("GET /v1/kv?prefix=user/");

    await using browser = await launchChromium();
    const errors: string[] = [];
    const logIn = async (secret: string): Promise<Page> => {
      const page = await browser.newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(120_000);
      page.on("pageerror", (error) => void errors.push(String(error)));
      await page.addInitScript("AbortSignal.timeout = () => new AbortController().signal;");
      await page.goto(`${root.url}/#/activity`);
      await page.fill("input[name=token]", secret);
      await page.keyboard.press("Enter");
      return page;
    };

    const page = await logIn(rootToken);
    const first = rowsOf(page, "Load").first();
    await first.getByText(`ankylo index create order/ '${field}'`).waitFor();
    const [token, request, , calls, , examined] = await first.locator("td").allInnerTexts();
    deepEqual([token, calls], ["reports", "100"]);
    ok(request.startsWith(`listKeys order/* where ${field}=?`), request);
    match(examined, /^150\D/);
    equal(await page.locator("main img").count(), 0);
    await inspect(page, "load");
    await page.close();

    const limited = await logIn(shop);
    for (const title of ["Load", "Your slow requests"]) {
      await rowsOf(limited, title).filter({ hasText: "shop" }).first().waitFor();
    }
    ok(!/reports|order\//.test(await limited.innerText("main")));
    deepEqual(errors, []);
  },
});

function rowsOf(page: Page, title: string): Locator {
  return page.locator(`section:has(h2:text('${title}')) tbody tr`);
}
