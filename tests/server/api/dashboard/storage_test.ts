/**
 * The Storage page in Chromium and `vacuum --holders`, on three nodes.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { type Caller, type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes, type TestNode } from "../../../conformance/nodes.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";

const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, Math.min(ms, 1000), ...rest);
  sessionStorage.setItem("ankylo-token", "${rootToken}");`;

Deno.test({
  name: "dashboard: Storage shows the pins, sizes and jobs of three nodes",
  ignore: !hasChromium || !isLongRun,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using nodes = new Nodes();
    const [first, second, third] = await startCluster(nodes);
    const { root } = first;
    await using browser = await launchChromium();
    const page = await browser.newPage({ reducedMotion: "reduce" });
    page.setDefaultTimeout(60_000);
    const errors: Error[] = [];
    page.on("pageerror", (error) => void errors.push(error));
    page.on("dialog", (dialog) => void dialog.accept());
    await page.addInitScript(pageSetup);

    await test.step("First steps omits what the cluster has", async () => {
      await page.goto(root.url);
      await page.getByText("First steps").waitFor();
      const commands = await page.locator(".command").allInnerTexts();
      deepEqual(commands.filter((text) => text.includes("ankylo serve")), []);
    });

    await test.step("Storage links to another node whose space can be reclaimed", async () => {
      await page.route("**/v1/overview", async (route) => {
        const json = await (await route.fetch()).json();
        for (const { name, disk } of json.nodes) {
          if (disk) disk.reclaimableBytes = name === "node2" ? 1_000 : 0;
        }
        await route.fulfill({ json });
      });
      await page.goto(`${root.url}/#/storage`);
      const link = page.locator(".deed").getByRole("link", { name: "node2" });
      equal(await link.getAttribute("href"), `${second.root.url}/#/storage`);
      await page.getByRole("cell", { name: "all keys" }).waitFor();
      await page.unrouteAll({ behavior: "wait" });
    });

    await test.step("a pin on another node is blamed, grouped and released", async () => {
      await page.goto(`${root.url}/#/storage`);
      const cursors = await openCursors(second.root, 30);
      const row = page.getByRole("row", { name: /List cursor.* node2 .* yes/ });
      await untilHolds(async () => {
        await root.http("PUT /v1/kv/clock", { body: 1 });
        deepEqual(await blamedBy(third.root), ["cursor node2"]);
        equal(await row.count(), 1);
      });
      await page.getByRole("row", { name: /Default retention.* no/ }).waitFor();
      ok(await page.getByRole("row", { name: /List cursor/ }).count() <= 3);
      equal(await row.getByRole("link").getAttribute("href"), "#/activity?node=node2");
      if (isSweep) await inspect(page, "storage_pins");
      await row.getByRole("button", { name: "Release" }).click();
      await page.getByText(/Released 1 pin of .* on node2/).waitFor();
      await rejects(second.root.http(`GET /v1/kv?cursor=${cursors[0]}`), {
        code: "cursor_expired",
      });
      const [{ id }] = await holdersOf(third.root);
      await third.root.cli(["vacuum", "--release", id]);
      await untilHolds(async () => {
        await root.http("PUT /v1/kv/clock", { body: 1 });
        equal(await page.getByRole("row", { name: /List cursor × 27 .* next/ }).count(), 1);
      });
      await page.getByRole("row", { name: /× 27/ }).getByRole("button").click();
      await page.getByText("Released 27 pins").waitFor();
      await page.getByRole("row", { name: /× 27/ }).waitFor({ state: "detached" });
      await row.getByRole("button").click();
      await untilHolds(async () => deepEqual(await blamedBy(root), ["retention undefined"]));
    });

    await test.step("a double click starts one vacuum, which says what it freed", async () => {
      await untilHolds(async () => {
        await root.http("PUT /v1/kv/clock", { body: 2 });
        const { totals } = JSON.parse(await root.cli(["vacuum", "--report", "-o", "json"]));
        ok(totals.deadCount > 0);
      });
      await page.getByRole("button", { name: "Vacuum node1 now" }).dblclick({ delay: 75 });
      const line = await page.locator(".job-status", { hasText: "done" }).innerText();
      const { jobs } = await root.http("GET /v1/admin/jobs");
      const vacuums = jobs.filter(({ kind }: Json) => kind === "vacuum");
      equal(vacuums.length, 1);
      const { result } = await root.http(`GET /v1/admin/jobs/${vacuums[0].id}`);
      match(line, new RegExp(`Freed .*B in ${result.droppedCount} old version`));
      if (isSweep) await inspect(page, "storage_vacuumed");
    });

    await test.step("a node that is down keeps its row, and its pins are not known", async () => {
      await second.stop();
      await page.getByRole("row", { name: /node2 down/ }).waitFor();
      deepEqual(await nodeNamesOn(page), ["node1", "node2", "node3"]);
      await page.getByText("No response from node2").waitFor();
      match(await root.cli(["vacuum", "--holders"]), /no response from node2/);
      await rejects(root.cli(["vacuum", "--release", "node2/1"]), { code: "refused" });
      await rejects(root.cli(["vacuum", "--release", "node9/1"]), { code: "not_found" });
      if (isSweep) await inspect(page, "storage_down");
      await page.setViewportSize({ width: 390, height: 900 });
      await page.locator("td[data-title='Logical size']").first().waitFor();
    });

    await test.step({
      name: "a job that a restart has ended is not shown as running",
      ignore: !isSweep,
      async fn() {
        await nodes.start(second.flags);
        const restarted = Promise.withResolvers<void>();
        await page.route("**/v1/admin/jobs/*", async (route) => {
          await restarted.promise;
          await route.continue();
        });
        const buttons = page.getByRole("button", { name: /Vacuum node1 now|Scan now/ });
        for (const button of await buttons.all()) await button.click();
        await page.getByText("Space usage report: running").waitFor();
        await page.getByText("VACUUM: running").waitFor();
        await first.stop();
        await nodes.start(first.flags);
        restarted.resolve();
        await page.getByText(/VACUUM: failed.*restart/).waitFor();
        await page.getByText(/Space usage report: failed.*restart/).waitFor();
        for (const button of await buttons.all()) {
          await untilHolds(async () => ok(await button.isEnabled()));
        }
      },
    });
    deepEqual(errors, []);
  },
});

async function startCluster(nodes: Nodes): Promise<TestNode[]> {
  const ports = await freePorts(6);
  const names = ["node1", "node2", "node3"];
  const addressOf = (index: number): string => `127.0.0.1:${ports[index]}`;
  const cluster = names.map((name, index) => `${name}=${addressOf(index)}`).join();
  const clusterSecretFile = nodes.newPath();
  Deno.writeTextFileSync(clusterSecretFile, crypto.randomUUID(), { mode: 0o600 });
  const shared = {
    cluster,
    clusterSecretFile,
    bootstrapWait: "0s",
    retention: "1s",
    archive: nodes.newPath(),
  };
  return await Promise.all(
    names.map((name, index) =>
      nodes.start({ ...shared, name, peerListen: addressOf(index), listen: addressOf(index + 3) })
    ),
  );
}

/** Reads the first page of lists at different versions, as repeated top-five queries do. */
async function openCursors(caller: Caller, count: number): Promise<string[]> {
  const cursors: string[] = [];
  await caller.http("PUT /v1/kv/a", { body: 0 });
  while (cursors.length < count) {
    await caller.http("PUT /v1/kv/b", { body: cursors.length });
    cursors.push((await caller.http("GET /v1/kv?limit=1")).cursor);
  }
  return cursors;
}

async function holdersOf(caller: Caller): Promise<Json[]> {
  return JSON.parse(await caller.cli(["vacuum", "--holders", "-o", "json"])).holders;
}

async function blamedBy(caller: Caller): Promise<string[]> {
  return (await holdersOf(caller)).filter(({ isHoldingBack }) => isHoldingBack)
    .map(({ kind, node }) => `${kind} ${node}`);
}

function nodeNamesOn(page: Page): Promise<string[]> {
  return page.locator(".headline + div tbody td:first-child").allInnerTexts();
}
