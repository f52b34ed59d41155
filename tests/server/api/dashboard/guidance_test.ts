/**
 * The commands that the dashboard offers, its counts, its short lists, and its view of contention.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Locator, Page } from "npm:playwright-core@1.66.1";
import { Caller, errorOf, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isSweep } from "../../../support/share.ts";
import { cli } from "../../cli/harness.ts";

Deno.test({
  name: "dashboard: commands work when pasted, and counts, lists and contention are complete",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using nodes = new Nodes();
    const { root } = await nodes.start();
    await using browser = await launchChromium();
    const errors: Error[] = [];
    const open = async (place: string, token: string = rootToken): Promise<Page> => {
      const page = await browser.newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(60_000);
      page.on("pageerror", (error) => void errors.push(error));
      await page.addInitScript(`AbortSignal.timeout = () => new AbortController().signal;
        sessionStorage.setItem("ankylo-token", "${token}")`);
      await page.goto(`${root.url}/#/${place}`);
      return page;
    };
    const offered = async (page: Page, hasText: string): Promise<string> => {
      const command = await page.locator(".command code", { hasText }).innerText();
      // A command without the URL would reach whatever listens on the default port.
      ok(command.includes(root.url), command);
      ok(!command.includes(rootToken));
      await page.getByText("First set ANKYLO_TOKEN").waitFor();
      return command;
    };
    const environment = { ANKYLO_TOKEN: rootToken };
    const paste = async (command: string): Promise<void> => {
      const { exitCode, stderr } = await cli(command.split(" ").slice(1), { environment });
      equal(exitCode, 0, stderr);
    };

    await test.step("the first steps work with a token, on any port", async () => {
      await using page = await open("overview");
      const [curl, retention] = [await offered(page, "curl"), await offered(page, "retention")];
      await inspect(page, "first_steps");
      await paste(retention);
      const env = { ...environment, no_proxy: "*" };
      await new Deno.Command("sh", { args: ["-c", curl], env }).output();
      equal(await errorOf(root.http("GET /v1/kv/greeting")), undefined);
    });

    await test.step("the restore command restores this cluster", async () => {
      await root.http("PUT /v1/kv/shop/price", { body: 1 });
      const { versions: [{ time }] } = await root.http("GET /v1/history/shop/price");
      const atMs = Date.parse(time) + 1;
      await until(() => Promise.resolve(Date.now() > atMs + 1));
      await root.http("PUT /v1/kv/shop/price", { body: 2 });
      await using page = await open(`keys?at=${new Date(atMs).toISOString()}`);
      await paste((await offered(page, "restore")).replace("PREFIX", "shop"));
      equal(await root.client((db) => db.get("shop/price")), 1);
    });

    await test.step("a standby offers no command that writes", async () => {
      await using page = await open("overview");
      await page.route("**/v1/overview", async (route) => {
        const json = await (await route.fetch()).json();
        await route.fulfill({ json: { ...json, standby: { from: "file:///archive" } } });
      });
      await page.locator(".read-only").waitFor();
      const at = new Date().toISOString();
      for (const [place, text] of [["replication", "no links"], [`keys?at=${at}`, "keys as of"]]) {
        await page.evaluate(`location.hash = "#/${place}"`);
        await page.getByText(text).waitFor();
        equal(await page.locator(".command").count(), 0, place);
      }
      await page.unrouteAll({ behavior: "wait" });
    });

    await test.step("a limited token gets the count of its keys", async () => {
      const mutations = Array.from({ length: 300 }, (_, at) => ({
        op: "set",
        key: `cart/${at}`,
        value: at,
      }));
      await root.http("POST /v1/txn", { body: { mutations } });
      const token = (await root.cli(["token", "create", "carts", "--read", "cart/"])).trim();
      await using page = await open("overview", token);
      await page.getByText("300 keys", { exact: true }).waitFor();
    });

    await test.step("a pin names its token", async () => {
      const token = (await root.cli(["token", "create", "exporter", "--read", "cart/"])).trim();
      await new Caller(root.url, token).http("GET /v1/kv?prefix=cart/&limit=1");
      await using page = await open("storage");
      await page.getByRole("row", { name: /List cursor.* of .*exporter/ }).waitFor();
    });

    await test.step("older jobs can be shown", async () => {
      for (let count = 0; count < 5; count++) await root.cli(["vacuum", "--report"]);
      const { jobs } = await root.http("GET /v1/admin/jobs");
      await using page = await open("activity");
      await page.getByRole("button", { name: "Show older jobs" }).click();
      await until(async () => await page.locator(".job").count() === jobs.length);
    });

    await test.step("contention shows in the comparison, and with its keys on the node's page", async () => {
      const keys = Array.from({ length: 8 }, (_, at) => `cart/${at}`);
      await using _ = failChecks(root, keys);
      await using page = await open("cluster");
      const rate = page.locator(".comparison td[data-title='Failed checks/s']");
      await until(async () => parseFloat(await rate.innerText()) > 0);
      await page.locator(".comparison").getByRole("link", { name: "node1" }).first().click();
      const section: Locator = page.locator("section", { hasText: "Lock contention" });
      await section.getByRole("button", { name: "Show all 8" }).click();
      deepEqual((await section.getByRole("link").allInnerTexts()).sort(), keys);
      await inspect(page, "node_contention");
    });
    deepEqual(errors, []);
  },
});

/** Keeps trying to create keys that exist. */
function failChecks(root: Caller, keys: readonly string[]): AsyncDisposable {
  let isOver = false;
  const attempt = async (key: string): Promise<void> => {
    const body = {
      checks: [{ key, versionstamp: null }],
      mutations: [{ op: "set", key, value: 0 }],
    };
    equal(await errorOf(root.http("POST /v1/txn", { body })), "check_failed");
  };
  const loop = (async () => {
    while (!isOver) await Promise.all(keys.map(attempt));
  })();
  return {
    [Symbol.asyncDispose]() {
      isOver = true;
      return loop;
    },
  };
}
