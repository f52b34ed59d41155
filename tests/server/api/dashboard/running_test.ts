/**
 * The dashboard's running requests and rate limits in Chromium.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Locator, Page } from "npm:playwright-core@1.66.1";
import { Caller, errorOf, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isLongRun } from "../../../support/share.ts";

const markup = "<img src=x>";

Deno.test({
  name: "dashboard: a browser cancels and limits one client",
  ignore: !hasChromium || !isLongRun,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using nodes = new Nodes();
    const { root } = await nodes.start();
    const secretOf = async (name: string): Promise<string> =>
      (await root.cli(["token", "create", name, "--write", `${name}/`])).trim();
    const secrets = { reports: await secretOf("reports"), shop: await secretOf("shop") };
    const watchCount = async (name: string): Promise<number> =>
      (await root.http(`GET /v1/running?token=${name}&kind=watch`)).count;
    await Promise.all((["reports", "reports", "reports", "shop"] as const).map(async (name) => {
      const headers = { authorization: `Bearer ${secrets[name]}` };
      const response = await fetch(`${root.url}/v1/watch?prefix=${name}/`, { headers });
      response.text().catch(() => {});
    }));
    const reports = new Caller(root.url, secrets.reports);
    for (const id of [1, 2]) await reports.http(`PUT /v1/kv/reports/${id}`, { body: {} });
    const order = encodeURIComponent(JSON.stringify(markup));
    await reports.http(`GET /v1/kv?prefix=reports/&limit=1&where=${order}!=1`);
    await reports.http("GET /v1/kv?prefix=reports/&limit=1");
    await errorOf(reports.http("GET /v1/kv/reports/1?mistake"));

    await using browser = await launchChromium();
    const errors: string[] = [];
    const logIn = async (secret: string): Promise<Page> => {
      const page = await browser.newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(120_000);
      page.on("pageerror", (error) => void errors.push(String(error)));
      page.on("response", (one) => void (one.status() === 403 && errors.push(one.url())));
      page.on("dialog", (dialog) => dialog.accept());
      await page.addInitScript("AbortSignal.timeout = () => new AbortController().signal;");
      await page.goto(`${root.url}/#/activity`);
      await page.fill("input[name=token]", secret);
      await page.keyboard.press("Enter");
      return page;
    };
    const page = await logIn(rootToken);
    const running = rowsOf(page, "Running requests");

    await test.step("a pin comes before older watches, and users' text stays text", async () => {
      await running.first().getByText("Holds back VACUUM").waitFor();
      match(
        await running.first().innerText(),
        /cursor listKeys reports\/\*.*reports\s+127\.0\.0\.1\s+node1/s,
      );
      await page.getByText(markup).first().waitFor();
      equal(await page.locator("main img").count(), 0);
      await inspect(page, "running");
    });
    await test.step("a phone shows an error's operation and node", async () => {
      await page.setViewportSize({ width: 390, height: 800 });
      const error = rowsOf(page, "Errors").filter({ hasText: "invalid_request" });
      for (const text of ["getKey", "node1"]) await error.getByText(text).waitFor();
      await page.setViewportSize({ width: 1_280, height: 900 });
    });
    await test.step("a limited token sees only its own, without actions", async () => {
      await using limited = await logIn(secrets.shop);
      await rowsOf(limited, "Running requests").filter({ hasText: "shop/*" }).waitFor();
      await rowsOf(limited, "Load by address").filter({ hasText: "127.0.0.1" }).waitFor();
      ok(!/reports/.test(await limited.innerText("main")));
      equal(await limited.getByRole("button", { name: /^(Cancel|Limit)/ }).count(), 0);
    });
    await test.step("a link filters the list, and a double click cancels one row", async () => {
      await page.evaluate(`location.hash = "#/activity?token=reports&kind=watch"`);
      await page.getByText("3 now").waitFor();
      equal(await page.getByLabel("Kind").inputValue(), "watch");
      const box = await running.first().getByRole("button", { name: "Cancel" }).boundingBox();
      ok(box !== null);
      await page.mouse.click(box.x + 5, box.y + 5);
      await page.waitForTimeout(150);
      await page.mouse.click(box.x + 5, box.y + 5);
      await page.getByText("2 now").waitFor();
      equal(await watchCount("reports"), 2);
    });
    await test.step("all of a token are cancelled, and no others", async () => {
      await page.getByRole("button", { name: "Cancel all of token reports" }).click();
      await page.getByText("No running request matches.").waitFor();
      deepEqual([await watchCount("reports"), await watchCount("shop")], [0, 1]);
    });
    await test.step("a rate limit is set beside the token's load, and undone", async () => {
      const limit = async (): Promise<number | null> =>
        (await reports.http("GET /v1/token")).requestsPerSecond;
      await page.setViewportSize({ width: 390, height: 900 });
      await page.getByRole("button", { name: "Limit reports" }).click();
      await page.getByLabel("Operations per second for reports").fill("500");
      await inspect(page, "rate_limit");
      await page.getByRole("button", { name: "Set limit" }).click();
      await rowsOf(page, "Load by token").filter({ hasText: "500/s" }).waitFor();
      equal(await limit(), 500);
      await page.getByRole("button", { name: "Undo" }).click();
      await until(async () => await limit() === null);
    });
    await test.step("a cut list, a missing node and a wrong filter are stated", async () => {
      await page.route("**/v1/running?limit=100", async (route) => {
        const json = await (await route.fetch()).json();
        await route.fulfill({ json: { ...json, count: 500, missingNodes: ["node2"] } });
      });
      await page.getByRole("link", { name: "Clear" }).click();
      await page.getByText("No report from node2").waitFor();
      await page.getByText(/Only the first \d+ of 500/).waitFor();
      await inspect(page, "running_cut");
      await page.getByRole("button", { name: /^List up to 1\D000/ }).click();
      await page.getByText("1 now").waitFor();
      await page.getByLabel("Address", { exact: true }).fill("nowhere");
      await page.keyboard.press("Enter");
      await page.getByText("an IP address without a port").waitFor();
    });
    deepEqual(errors, []);
  },
});

function rowsOf(page: Page, title: string): Locator {
  return page.locator(`section:has(h2:text-is('${title}')) tbody tr`);
}
