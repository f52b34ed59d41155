/**
 * The dashboard's page of queues, leases and locks in Chromium.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { connect } from "../../../../client/mod.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import { isSweep } from "../../../support/share.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const token = "a-token-for-the-page";
const patience = { "ankylo-timeout": "2m" };
const markup = "<img src=x>";
const queue = `shop/mail ${markup}?`;
/** Disables the request and toast timeouts. */
const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, ms === 8000 ? 1e9 : ms, ...rest);`;

Deno.test({
  name: "dashboard: a browser shows queues, leases and locks",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      await Deno.writeTextFile(`${folder}/tokens`, `page:${token}\n`);
      const node = await spawnServe(folder, ["--access-token-file", `${folder}/tokens`]);
      stack.defer(async () => {
        await node.stop();
      });
      const api = async (method: string, path: string, body?: unknown) => {
        const response = await fetch(`${node.url}/v1/${path}`, {
          method,
          headers: {
            authorization: `Bearer ${token}`,
            "content-type": "application/json",
            ...patience,
          },
          body: JSON.stringify(body),
        });
        ok(response.ok, await response.clone().text());
        return await response.json();
      };
      const name = encodeURIComponent(queue);
      for (const value of [markup, { to: "ada@example.org", text: "long ".repeat(60) }, 3]) {
        await api("POST", `queue/${name}?attempts=1`, value);
        const { id } = await api("POST", `queue/${name}/take`);
        await api("POST", `queues/${name}/release`, { id, reason: `SMTP said ${markup}` });
      }
      await api("POST", "queue/reports", "monthly");
      const db = stack.use(connect(node.url, { token, timeout: "2m" }));
      const lease = await db.lease("10m");
      for (const at of [1, 2, 3, 4, 5]) await db.set(`service/${markup}/${at}`, at, { lease });
      const done = Promise.withResolvers<void>();
      const locks: Promise<void>[] = [];
      stack.defer(async () => void await Promise.all([done.resolve(), ...locks]));
      for (const holder of [markup, "zoe", "ada"]) {
        locks.push(db.lock("deploy", () => done.promise, { holder, lease: "10m" }));
        await untilPasses(async () => equal(await db.count({ prefix: "lock/" }), locks.length));
      }

      const browser = stack.use(await launchChromium());
      const errors: string[] = [];
      const logIn = async (secret: string) => {
        const page = await browser.newPage({ reducedMotion: "reduce" });
        page.setDefaultTimeout(120_000);
        page.on("pageerror", (error) => void errors.push(String(error)));
        page.on(
          "response",
          (answer) => void (answer.status() === 403 && errors.push(answer.url())),
        );
        await page.addInitScript(pageSetup);
        await page.setExtraHTTPHeaders(patience);
        await page.goto(`${node.url}/#/workers`);
        await page.fill("input[name=token]", secret);
        await page.keyboard.press("Enter");
        await page.getByRole("link", { name: "3 jobs" }).click();
        await sees(page, "td", `SMTP said ${markup}`);
        return page;
      };

      await test.step("a reader sees only its queues, and can change nothing", async () => {
        const rights = [{ prefix: "shop/", can: "read" }];
        const page = await logIn(
          (await api("POST", "admin/tokens", { name: "reader", rights })).token,
        );
        await sees(page, "p", "No leases");
        await sees(page, "p", "cannot read this prefix");
        equal(await page.getByText("reports").count(), 0);
        equal(await page.locator(".workers button:enabled:not(.link)").count(), 0);
        await page.close();
      });
      const page = await logIn(token);
      await test.step("names, values and reasons stay text, on every screen", async () => {
        await sees(page, "tr", /deploy\s*<img src=x>\s*zoe\s*ada/);
        await sees(page, "tr", new RegExp(`${lease.id}.*service/${markup}/3.*\\d+\\smin`, "s"));
        await inspect(page, "workers");
        await page.getByRole("button", { name: "2 more keys" }).click();
        await sees(page, "a", `service/${markup}/5`);
        equal(await page.locator("main img").count(), 0);
      });
      await test.step("dead jobs are redriven one by one, or all after a confirmation", async () => {
        await page.getByRole("button", { name: "Redrive", exact: true }).first().click();
        await sees(page, ".toast", "1 job moved back");
        await sees(page, "a", "2 jobs");
        page.once("dialog", (dialog) => void dialog.accept());
        await page.getByRole("button", { name: "Redrive all" }).click();
        await sees(page, "p", "No dead jobs");
        equal((await api("GET", `queue/${name}`)).ready, 3);
      });
      await test.step("a job is found by its ID, and cancelled after a confirmation", async () => {
        const jobId = `order/7 ${markup}`;
        await api("POST", `queue/${name}?job_id=${encodeURIComponent(jobId)}&delay=1h`, "pay");
        await page.getByLabel("Job ID").fill(jobId);
        await page.keyboard.press("Enter");
        await sees(page, "tr", /order\/7 <img src=x>\s*"pay".*delayed/s);
        await sees(page, "tr", /ready.*\d\d:\d\d/s);
        await inspect(page, "jobs");
        page.once("dialog", (dialog) => void dialog.accept());
        await page.getByRole("button", { name: "Cancel" }).first().click();
        await sees(page, ".toast", "A delayed job was cancelled");
        await page.locator("td", { hasText: jobId }).first().waitFor({ state: "detached" });
      });
      await test.step("waiting jobs are purged only after a confirmation", async () => {
        for (const isAccepted of [false, true]) {
          equal((await api("GET", `queue/${name}`)).ready, 3);
          page.once("dialog", (dialog) => void (isAccepted ? dialog.accept() : dialog.dismiss()));
          await page.getByRole("button", { name: "Purge waiting" }).click();
        }
        await sees(page, ".toast", "3 jobs deleted");
        await sees(page, "p", "No jobs");
      });
      await test.step("an edit leaves a key attached to its lease", async () => {
        const key = `service/${markup}/1`;
        await page.getByRole("link", { name: key }).click();
        await sees(page, "p", `attached to lease ${lease.id}`);
        await page.getByRole("button", { name: "Edit" }).click();
        await page.getByLabel("New value").fill("7");
        await page.getByRole("button", { name: "Save" }).click();
        await sees(page, ".toast", "was saved");
        const entry = await db.getEntry(key);
        deepEqual([entry?.value, entry?.lease], [7, lease.id]);
        await page.getByRole("link", { name: "Workers" }).click();
      });
      await test.step("a lease is revoked only after a confirmation", async () => {
        for (const isAccepted of [false, true]) {
          equal(await db.count({ prefix: "service/" }), 5);
          page.once("dialog", (dialog) => void (isAccepted ? dialog.accept() : dialog.dismiss()));
          await page.getByRole("button", { name: "Revoke" }).click();
        }
        await sees(page, ".toast", "was revoked");
        await sees(page, "p", "No leases");
        equal(await db.count({ prefix: "service/" }), 0);
      });
      await test.step("a key outlives its lease only after a confirmation", async () => {
        await page.goBack();
        page.once("dialog", (dialog) => void dialog.dismiss());
        await page.getByRole("button", { name: "Undelete" }).click();
        await sees(page, ".toast", /lease does not exist/);
        equal(await db.count({ prefix: "service/" }), 0);
        page.once("dialog", (dialog) => void dialog.accept());
        await page.getByRole("button", { name: "Undelete" }).click();
        await sees(page, ".toast", /was restored.*without its lease/);
      });
      deepEqual(errors, []);
    }),
});

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}
