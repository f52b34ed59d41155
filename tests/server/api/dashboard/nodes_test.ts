/**
 * The comparison of nodes and their pages in Chromium, on three processes with a slow disk and a scanner.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Page } from "npm:playwright-core@1.66.1";
import type { Nodes } from "../../../../server/cli/support/responses.ts";
import { ClusterProcesses } from "../../../cluster/cluster_processes.ts";
import type { NodeProcess } from "../../../cluster/node_process.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { runCommand } from "../../../support/command_process.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import { isSweep } from "../../../support/share.ts";
import { hasCompiler, slowDisk } from "../../../support/slow_disk.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const token = "a-token-for-the-page";
const shardCount = 22;

Deno.test({
  name: "dashboard: a slow node stands out, and has a page on every node",
  ignore: !hasChromium || !hasCompiler || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      const disk = slowDisk(folder, 120);
      await Deno.writeTextFile(`${folder}/secret`, "a-secret-that-only-the-nodes-share", {
        mode: 0o600,
      });
      const cluster = await ClusterProcesses.start({
        directory: await Deno.makeTempDir({ dir: folder }),
        nodeCount: 3,
        shardCount,
        isDirect: true,
        token,
        arguments: ["--access-token", token, "--http-workers", "1", "--memory-limit", "1GiB"]
          .concat("--cluster-secret-file", `${folder}/secret`),
        wrapperOf: (index) =>
          index === 1 ? ["env", ...Object.entries(disk.env).map((pair) => pair.join("="))] : [],
      });
      stack.defer(() => cluster.remove());
      const [n1, n2, n3] = cluster.nodes;
      await untilPasses(async () => ok(await n1.takesWrite()));
      // A transfer skips the shards that have no leader yet.
      await untilPasses(async () => {
        await call(n1, "admin/cluster/transfer", { to: "n1" }, [409]);
        equal((await call(n1, "nodes?name=n1")).nodes[0].leadsCount, shardCount);
      });
      const rights = [{ prefix: "app/", can: "read" }];
      const limited = (await call(n1, "admin/tokens", { name: "app", rights })).token;
      const browser = stack.use(await launchChromium());
      const errors: string[] = [];
      const logIn = async (node: NodeProcess, secret: string): Promise<Page> => {
        const page = await browser.newPage({ reducedMotion: "reduce" });
        page.setDefaultTimeout(60_000);
        page.on("pageerror", (error) => void errors.push(String(error)));
        page.on("response", (one) => void (one.status() === 403 && errors.push(one.url())));
        await page.goto(`${node.url}/#/cluster`);
        await page.fill("input[name=token]", secret);
        await page.keyboard.press("Enter");
        return page;
      };
      const page = await logIn(n1, token);
      const open = (address: string) => page.evaluate(`location.hash = "#/${address}"`);
      const button = (name: string) => page.getByRole("button", { name, exact: true });
      const status = (...flags: string[]) =>
        runCommand("status", ...flags, "--url", n3.url, "--token", limited);
      stack.use(repeat(() => n1.takesWrite().then(() => delay(100))));

      await test.step("a healthy cluster has no finding, and all shards can be listed", async () => {
        await sees(page, ".heading", "No node stands out");
        await button(`Show all ${shardCount} shards`).click();
        const rows = page.locator("section:has(h2:text-is('Shards')) tbody tr");
        await rows.nth(shardCount - 1).waitFor();
      });
      await test.step("fifty nodes are folded, and a hundred shards fill the ring", async () => {
        await using many = await logIn(n3, token);
        await many.route(/\/v1\/(overview|nodes)$/, async (route) => {
          const body = await (await route.fetch()).json();
          const count = await many.evaluate("window.nodeCount ?? 50") as number;
          const nodes = Array.from({ length: count }, (_, at) => (
            { ...body.nodes[0], name: `n${at + 1}`, draining: at === 7 }
          ));
          await route.fulfill({ json: { ...body, nodes, shards: { ...body.shards, count: 100 } } });
        });
        await many.getByRole("button", { name: "Show all 50 nodes" }).waitFor();
        await sees(many, ".fleet button", /n8\s*draining/);
        await inspect(many, "nodes_many");
        await many.getByRole("button", { name: "Show all 50 nodes" }).click();
        await sees(many, ".comparison tr", "n50");
        await many.evaluate("window.nodeCount = 3");
        await many.locator(".fleet").waitFor({ state: "detached" });
        await many.waitForRequest("**/v1/shards?bins=120");
        await many.unrouteAll({ behavior: "wait" });
      });
      await test.step("a slow disk is found by the page and the CLI", async () => {
        disk.slow();
        await page.evaluate("scrollTo(0, 0)");
        await sees(page, ".findings li", /n2: Disk syncs take \d+ ms, against/);
        await sees(page, ".comparison tr:has(.outlier)", "n2");
        await inspect(page, "nodes_slow_disk");
        match(await status(), /n2 stands out: Disk syncs take/);
        match(await status("--compare"), /│ n2 \(!\)/);
        await open("overview");
        await sees(page, "tr", /n2.*Disk syncs take/s);
      });
      await test.step("its page has all figures, also for a limited token on another node", async () => {
        await using other = await logIn(n3, limited);
        await other.getByLabel("Findings").getByRole("link", { name: "n2" }).first().click();
        await sees(other, ".headline", /n2\s*Data node, release .* Up for \d/);
        await sees(other, ".findings li", "Disk syncs take");
        await sees(other, ".heading", /Memory.*of a limit of 1.0\sGiB/);
        for (const row of ["main", "front1", "memtables", "follower"]) {
          await sees(other, "tr", row);
        }
        await sees(other, ".node-facts", /Mean sync\s*0\.\d\d\ss/);
        await sees(other, ".node-facts", "Lock waits/s");
        const link = other.getByRole("link", { name: "Running requests" });
        equal(await link.getAttribute("href"), "#/activity?node=n2");
        ok(await other.getByRole("button", { name: "Drain" }).isDisabled());
        await inspect(other, "nodes_page");
        disk.restore();
      });
      await test.step("a scanner's node is found", async () => {
        for (let batch = 0; batch < 20; batch++) {
          const mutations = Array.from({ length: 1_000 }, (_, at) => (
            { op: "set", key: `app/{a}${batch}/${at}`, value: { at } }
          ));
          await untilPasses(() => call(n1, "txn", { mutations }));
        }
        await using _scanners = repeat(
          () => call(n3, "kv?prefix=app/&where=at=-1&consistency=eventual", undefined, [429, 504]),
          6,
        );
        await open("cluster");
        await sees(page, ".findings li", /n3: Thread main is (nearly )?saturated/);
        await inspect(page, "nodes_saturated");
        await untilPasses(async () => {
          const { nodes }: Nodes = await call(n1, "nodes");
          const found = nodes.flatMap(({ name, findings }) =>
            findings.map(({ code }) => [name, code])
          );
          deepEqual(found, [["n3", "saturated"]]);
        });
      });
      await test.step("the leader cannot be made leader, and a double click drains once", async () => {
        await open("cluster/n1");
        await page.locator("button:disabled[title='It is already the leader']").waitFor();
        await open("cluster/n2");
        await sees(page, "h1", "n2");
        const box = await button("Drain").boundingBox();
        ok(box);
        for (const pauseMs of [150, 0]) {
          await page.mouse.click(box.x + box.width - 8, box.y + 8);
          await delay(pauseMs);
        }
        await sees(page, ".toast", "n2 is drained");
        await sees(page, ".headline", "It is draining");
        await page.setViewportSize({ width: 390, height: 900 });
        await open("cluster");
        await page.locator("td span:visible", { hasText: "draining" }).waitFor();
        await open("cluster/n2");
        await button("Undrain").click();
        await sees(page, ".toast", "no longer drained");
      });
      await test.step("a resent transfer reports its success", async () => {
        await page.route("**/cluster/transfer", async (route) => {
          await route.fetch();
          await route.abort();
        }, { times: 1 });
        await button("Make leader").click();
        await sees(page, ".toast", "n2 is now the leader");
      });
      await test.step("a dead node is down for the others, and unknown on its own pages", async () => {
        await using other = await logIn(n3, token);
        await open("overview");
        await sees(page, "h1", "Healthy");
        await n1.kill();
        await sees(page, "h1", "Health unknown");
        await sees(page, "tr", /n2\s+state unknown/);
        await open("cluster");
        await sees(page, ".headline", "The state is unknown");
        await open("cluster/n1");
        await sees(page, ".headline", "Its state is unknown");
        ok(await button("Drain").isDisabled());
        await inspect(page, "nodes_unknown");
        await sees(other, ".findings li", "n1: The node is unreachable");
        await other.evaluate(`location.hash = "#/cluster/n1"`);
        await sees(other, ".headline", "It is down");
        await sees(other, "tr", "replica down");
        await inspect(other, "nodes_down");
        await other.evaluate(`location.hash = "#/cluster/n9"`);
        await sees(other, ".notice", "no node named n9");
      });
      await test.step("without a quorum, a query reads locally, and no leaders are described", async () => {
        await using other = await logIn(n3, token);
        await sees(other, ".headline", "Shard leaders are");
        await n2.kill();
        await other.evaluate(`location.hash = "#/overview"`);
        await sees(other, "h1", "Writes are unavailable");
        await other.evaluate(`location.hash = "#/query?prefix=app/&run=1"`);
        await sees(other, ".notice", /read locally from n3.*as of \d/s);
        await sees(other, "h2", "Plan");
        await other.evaluate(`location.hash = "#/cluster"`);
        await sees(other, "h2", "Settings");
        equal(await other.getByText("Shard leaders are").count(), 0);
      });
      deepEqual(errors, []);
    }),
});

/** Sends a GET, or a POST with a body. */
async function call(node: NodeProcess, path: string, body?: object, accepted: number[] = []) {
  const response = await node.ask(`/v1/${path}`, {
    method: body === undefined ? "GET" : "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  const answer = await response.json();
  ok(response.ok || accepted.includes(response.status), JSON.stringify(answer));
  return answer;
}

/** Runs loops of some work until they are disposed. */
function repeat(work: () => Promise<unknown>, loopCount = 1): AsyncDisposable {
  let isOver = false;
  const loop = async (): Promise<void> => {
    while (!isOver) await work();
  };
  const ended = Promise.all(Array.from({ length: loopCount }, loop));
  return {
    async [Symbol.asyncDispose](): Promise<void> {
      isOver = true;
      await ended;
    },
  };
}

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}
