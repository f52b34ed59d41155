/**
 * The dashboard's errors, slow requests, hot keys, warnings and totals in Chromium.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isSweep } from "../../../support/share.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const token = "a-token-for-the-page";
const patience = { "ankylo-timeout": "2m" };
const markup = "<img src=x>";
/** Disables the request and toast timeouts, and polls faster. */
const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, { 8000: 1e9, 5000: 1000 }[ms] ?? ms, ...rest);`;

Deno.test({
  name: "dashboard: a browser shows what went wrong",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      await Deno.writeTextFile(`${folder}/tokens`, `page:${token}\n`);
      const flags = ["--access-token-file", `${folder}/tokens`, "--slow-request", "0s"];
      const node = await spawnServe(folder, flags);
      stack.defer(async () => {
        await node.stop();
      });
      const api = async (method: string, path: string, body?: unknown) => {
        const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
        const init = { method, headers: { ...headers, ...patience }, body: JSON.stringify(body) };
        return await (await fetch(`${node.url}/v1/${path}`, init)).json();
      };
      const sales = [["West", "A", 0.1], ["West", "A", 0.2], ["East", "B", 7]];
      for (const [at, [region, kind, price]] of sales.entries()) {
        await api("PUT", `kv/sale/${at}`, { region, kind, "Net price": price });
      }
      const browser = stack.use(await launchChromium());
      const errors: string[] = [];
      const logIn = async (secret: string) => {
        const page = await browser.newPage({ reducedMotion: "reduce" });
        page.setDefaultTimeout(120_000);
        page.on("pageerror", (error) => void errors.push(String(error)));
        page.on("response", (one) => void (one.status() === 403 && errors.push(one.url())));
        await page.addInitScript(pageSetup);
        await page.setExtraHTTPHeaders(patience);
        await page.goto(`${node.url}/#/activity`);
        await page.fill("input[name=token]", secret);
        await page.keyboard.press("Enter");
        await sees(page, "h2", "Failed requests");
        return page;
      };
      /** Hot keys are sampled and expire, so this reads both keys until the page shows one. */
      const heatUntilShown = async (page: Page, key: string) => {
        const operations = [`secret/${markup}`, "sale/0"].flatMap((key) =>
          Array.from({ length: 200 }, () => ({ op: "get", key }))
        );
        const link = page.getByRole("link", { name: key, exact: true });
        do {
          await api("POST", "batch", { operations });
          await page.waitForResponse("**/v1/hot*", { timeout: 120_000 });
        } while (await link.count() === 0);
      };
      await api("PUT", `kv/secret/${encodeURIComponent(markup)}`, 1);
      const page = await logIn(token);
      const open = (address: string) => page.evaluate(`location.hash = "#/${address}"`);

      await test.step("Activity has errors, slow requests and hot keys", async () => {
        for (let count = 0; count < 3; count++) await api("GET", "kv/a?mistake");
        await sees(page, "tr", /400 invalid_request\s*getKey\s*node1\s*3/);
        await sees(page, ".legend", /client errors [1-9]/);
        await sees(page, "section:has(h2:text('Slow requests')) tr", /GET \/v1\/.*page/);
        await heatUntilShown(page, `secret/${markup}`);
        equal(await page.locator("main img").count(), 0);
        await inspect(page, "activity");
      });
      await test.step("a limited token sees only its own hot keys", async () => {
        const rights = [{ prefix: "sale/", can: "read" }];
        await using limited = await logIn(
          (await api("POST", "admin/tokens", { name: "reader", rights })).token,
        );
        await heatUntilShown(limited, "sale/0");
        ok(!/secret|Slow requests/.test(await limited.innerText("main")));
      });
      await test.step("a query shows its warning as text, until it is corrected", async () => {
        await open(`query?prefix=sale/&run=1&where=${encodeURIComponent(JSON.stringify(markup))}`);
        await sees(page, ".warnings", "unknown_field");
        await sees(page, "h2", "Plan");
        equal(await page.locator("main img").count(), 0);
        await inspect(page, "warning");
        await page.getByLabel("Conditions").fill("region=West");
        await page.getByRole("button", { name: "Run query" }).click();
        await sees(page, "h2", "2 results");
        equal(await page.locator(".warnings .notice").count(), 0);
      });
      await test.step("groups have a column for each field and total", async () => {
        await page.getByLabel("Conditions").fill("");
        for (const label of ["Sum of", "Mean of"]) await page.getByLabel(label).fill('"Net price"');
        await page.keyboard.press("Enter");
        await sees(page, "tbody tr", /^37\.32\.43$/);
        await page.getByLabel("Group by").fill("region, kind");
        await page.keyboard.press("Enter");
        await sees(page, "tfoot", /All matches\s*37\.32\.43/);
        const cells = await page.locator("tbody tr").first().locator("td").allInnerTexts();
        deepEqual(cells.slice(0, 5), ["West", "A", "2", "0.3", "0.15"]);
        await page.getByRole("button", { name: "Sum of" }).click();
        await inspect(page, "totals");
        const [file] = await Promise.all([
          page.waitForEvent("download"),
          page.getByRole("button", { name: "Download CSV" }).click(),
        ]);
        deepEqual(Deno.readTextFileSync(await file.path()).trim().split("\r\n"), [
          '"region","kind","count","sum(Net price)","avg(Net price)"',
          '"East","B",1,7,7',
          '"West","A",2,0.3,0.15',
        ]);
      });
      await test.step("counters are totalled, and ranked by their column", async () => {
        for (const [at, score] of [50, 5, 9].entries()) await api("PUT", `kv/score/${at}`, score);
        await open("query?prefix=score/&run=1");
        await sees(page, "tfoot", /Total\s*64/);
        await page.getByRole("button", { name: "Value" }).click();
        await sees(page, "tbody", /score\/1.*score\/2.*score\/0/);
      });
      await test.step("an open folder has a count, and the warning of a write stays", async () => {
        await api("PUT", "kv/sale/3?ttl=1h", 1);
        await open("keys/sale/3");
        await sees(page, "[data-folder='sale/']", /sale\/\s*4/);
        await page.getByRole("button", { name: "Set TTL" }).click();
        await page.route("**/v1/history/sale/3", async (route) => {
          const response = await route.fetch();
          const headers = { ...response.headers(), "ankylo-warning": "some_advice: from the node" };
          await route.fulfill({ response, headers });
        }, { times: 1 });
        await page.getByRole("button", { name: "Remove TTL" }).click();
        await sees(page, ".warnings", "some_advice");
        await inspect(page, "write_warning");
        await open("cluster");
        await sees(page, "h1", "Cluster");
        await page.getByRole("row", { name: /--vacuum-interval 5s default/ }).waitFor();
        await page.getByRole("button", { name: "Dismiss" }).click();
        await page.locator(".warnings .notice").waitFor({ state: "detached" });
      });
      await test.step("a phone reaches the other pages through More", async () => {
        await page.setViewportSize({ width: 390, height: 800 });
        const shown = () => page.locator(".rail nav a:visible").allInnerTexts();
        await page.getByRole("button", { name: "More" }).click();
        await page.getByRole("link", { name: "Workers" }).click();
        await sees(page, "nav [aria-current]", "Workers");
        const names = (await shown()).map((name) => name.split("\n")[0].trim());
        deepEqual(names, ["Overview", "Keys", "Query", "Workers", "Activity"]);
      });
      deepEqual(errors, []);
    }),
});

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}
