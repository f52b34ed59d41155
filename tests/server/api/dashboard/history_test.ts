/**
 * Changing keys in Chromium: with data that is older than the retention, a limited token, three nodes with HTTP
 * workers, double clicks and lost responses.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { until } from "../../../cluster/cluster_life.ts";
import { ClusterProcesses } from "../../../cluster/cluster_processes.ts";
import type { NodeProcess } from "../../../cluster/node_process.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

interface Visit {
  readonly page: Page;
  readonly node: NodeProcess;
}

const token = "the-token-of-the-administrator";
const patience = { "ankylo-timeout": "1m" };
/** Disables the timeouts of requests and toasts. */
const patientPage = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, ms === 8000 ? 1e9 : ms, ...rest);`;
const agedKeys = ["saved", "deleted", "restored", "undeleted", "ttl", "ttl-removed"];

Deno.test({
  name: "dashboard: changes to keys act once, and can be undone however old the data is",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      await Deno.writeTextFile(`${folder}/tokens`, `admin:${token}\n`);
      await Deno.writeTextFile(`${folder}/secret`, "the-secret-of-the-cluster-of-three-nodes");
      const cluster = await ClusterProcesses.start({
        directory: await Deno.makeTempDir({ dir: folder }),
        nodeCount: 3,
        shardCount: 2,
        isDirect: true,
        token,
        arguments: [
          "--access-token-file",
          `${folder}/tokens`,
          "--cluster-secret-file",
          `${folder}/secret`,
        ],
        environment: { ANKYLO_HTTP_WORKERS: "1", ANKYLO_HTTP_WORKERS_ALWAYS: "true" },
      });
      stack.defer(() => cluster.remove());
      for (const node of cluster.nodes) await until("a write", () => node.takesWrite());
      const node = cluster.nodes[2];
      await writeAgedData(node);
      const rights = [{ prefix: "shop/", can: "write" }];
      const shop = JSON.parse(await send(node, "POST /v1/admin/tokens", { name: "shop", rights }));
      const page = await stack.use(await launchChromium()).newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(60_000);
      const errors: string[] = [];
      page.on("pageerror", (error) => void errors.push(String(error)));
      await page.addInitScript(
        `${patientPage} sessionStorage.setItem("ankylo-token", "${shop.token}")`,
      );
      await page.setExtraHTTPHeaders(patience);
      await page.goto(node.url);
      const flows = {
        "Undo, Restore, Undelete and TTLs work on aged values": changeAged,
        "a double click or a lost response acts once, and keeps Undo": actOnce,
        "a refused save shows the other value, and can replace it": saveOver,
        "Older stops at the first version, and reaches beyond the 50th": stepBack,
        "a diff shows one changed field of a long value": compare,
        "a time before the retention shows the oldest state": browseTooFar,
        "Delete asks if Undo cannot work, and a rule by count shows a deletion": deleteUnderRules,
      };
      for (const [name, flow] of Object.entries(flows)) {
        await test.step(name, () => flow({ page, node }));
      }
      deepEqual(errors, []);
    }),
});

/** Ages the values under a rule of no retention, lengthens it so that no step races with VACUUM, and splits a shard. */
async function writeAgedData(node: NodeProcess): Promise<void> {
  for (const key of agedKeys) {
    await send(node, `PUT /v1/kv/shop/${key}${key === "ttl-removed" ? "?ttl=30d" : ""}`, "old");
  }
  const { versionstamp } = JSON.parse(await send(node, "PUT /v1/kv/shop/clock", 0));
  await retain(node, "shop/", { retention: "0s" });
  await until("aged data", async () => {
    await send(node, "PUT /v1/kv/shop/clock", 1);
    const pages = await Promise.all(agedKeys.map((key) => historyOf(node, key)));
    return pages.every(({ oldest }) => oldest > versionstamp);
  });
  await retain(node, "shop/", { retention: "30m" });
  await send(node, "POST /v1/admin/cluster/split", { shard: 1 });
  await until("a split", async () => {
    return JSON.parse(await send(node, "GET /v1/shards")).shards.length === 3;
  });
}

async function changeAged({ page, node }: Visit): Promise<void> {
  const undo = async (key: string, done: string) => {
    await sees(page, ".toast", `shop/${key} ${done}`);
    await click(page, "Undo");
    await sees(page, ".toast", `shop/${key} was restored`);
    equal(await send(node, `GET /v1/kv/shop/${key}`), '"old"');
  };
  await open(page, "saved");
  await type(page, '"new"');
  await click(page, "Save");
  await undo("saved", "was saved");
  await open(page, "deleted");
  await click(page, "Delete");
  await undo("deleted", "was deleted");

  await send(node, "PUT /v1/kv/shop/restored", "new");
  await send(node, "DELETE /v1/kv/shop/undeleted");
  for (const [key, button] of [["restored", "Restore this"], ["undeleted", "Undelete"]]) {
    await open(page, key);
    await click(page, "← Older");
    await sees(page, ".past-time .value", "old");
    if (key === "restored") await inspect(page, "history_aged");
    await click(page, button);
    await sees(page, ".toast", `shop/${key} was restored to`);
    equal(await send(node, `GET /v1/kv/shop/${key}`), '"old"');
  }

  await open(page, "ttl");
  await click(page, "Set TTL");
  await page.keyboard.type("30d\n");
  await sees(page, ".versions li:first-child", /TTL set to 30.days/);
  await undo("ttl", "expires in 30d");
  const [{ expiresAt }] = (await historyOf(node, "ttl-removed")).versions;
  await open(page, "ttl-removed");
  await click(page, "Set TTL");
  await click(page, "Remove TTL");
  await sees(page, ".versions li:first-child", "TTL removed");
  await undo("ttl-removed", "no longer expires");
  equal((await historyOf(node, "ttl-removed")).versions[0].expiresAt, expiresAt);
}

async function actOnce({ page, node }: Visit): Promise<void> {
  const twice = async (name: string) => {
    await button(page, name).click({ trial: true });
    const box = await button(page, name).boundingBox();
    ok(box !== null);
    const { x, y } = box;
    await page.mouse.click(x + 8, y + 8);
    await page.waitForTimeout(150);
    await page.mouse.click(x + 8, y + 8);
  };
  const losingResponse = async (name: string) => {
    let isLost = false;
    await page.unrouteAll({ behavior: "wait" });
    await page.route("**/v1/**", async (route) => {
      if (isLost || route.request().method() === "GET") return await route.continue();
      isLost = true;
      await route.fetch();
      await route.abort();
    });
    await click(page, name);
  };
  for (const press of [twice, losingResponse]) {
    const key = `once-${press.name}`;
    let writeCount = 0;
    const acts = async (name: string, done: string) => {
      await press(name);
      await sees(page, ".toast[role=status]", `shop/${key} ${done}`);
      equal(await button(page, "Undo").count(), name === "Undo" ? 0 : 1);
      await page.locator(".versions li").nth(writeCount++).waitFor();
      equal((await historyOf(node, key)).versions.length, writeCount);
    };
    await click(page, "New key");
    await page.locator("dialog form").getByLabel("Key").fill(`shop/${key}`);
    await page.locator("dialog form").getByLabel("Value").fill("1");
    await acts("Create", "was created");
    await type(page, "2");
    await acts("Save", "was saved");
    await click(page, "Set TTL");
    await page.keyboard.type("1h");
    await acts("Save", "expires in 1h");
    await acts("Delete", "was deleted");
    await acts("Undo", "was restored");
  }
  await page.unrouteAll({ behavior: "wait" });
}

async function saveOver({ page, node }: Visit): Promise<void> {
  const stored = () => send(node, "GET /v1/kv/shop/shared");
  await send(node, "PUT /v1/kv/shop/shared", { by: "nobody", price: 5 });
  await open(page, "shared");
  await type(page, '{"by":"me"}');
  for (const [by, name] of [["Ada", "Save"], ["Bob", "Save over it"]]) {
    await send(node, "PUT /v1/kv/shop/shared", { by, price: 5 });
    await click(page, name);
    await sees(page, ".other-version .added", by);
    match(await stored(), new RegExp(by));
  }
  await inspect(page, "history_refused");
  await Promise.all([
    page.waitForEvent("dialog").then((one) => one.dismiss()),
    click(page, "Cancel"),
  ]);
  await click(page, "Save over it");
  await sees(page, ".toast", "shop/shared was saved");
  equal(await stored(), '{"by":"me"}');
  await click(page, "Undo");
  await sees(page, ".versions li:first-child", '"me" → "Bob"');

  await type(page, "7");
  await send(node, "DELETE /v1/kv/shop/shared");
  await click(page, "Save");
  await click(page, "Recreate the key");
  await sees(page, ".toast", "shop/shared was saved");
  equal(await stored(), "7");
}

async function stepBack({ page, node }: Visit): Promise<void> {
  for (let n = 1; n <= 102; n++) await send(node, "PUT /v1/kv/shop/busy", n);
  await open(page, "busy");
  await page.locator(".versions li").nth(49).waitFor();
  equal(await page.getByText("oldest retained version").count(), 0);
  await click(page, "Show older versions");
  await page.locator(".versions button").nth(99).click();
  for (const value of [2, 1]) {
    await click(page, "← Older");
    await sees(page, ".versions [aria-current=true]", value === 1 ? "oldest retained" : /^2/);
  }
  ok(await button(page, "← Older").isDisabled());
  await page.getByLabel("Point in time to show").press("Home");
  await page.getByText("No value from that time is retained").waitFor();
  equal(await button(page, "Restore this").count(), 0);
}

async function compare({ page, node }: Visit): Promise<void> {
  const fields = Object.fromEntries(Array.from({ length: 3_000 }, (_, n) => [`field${n}`, n]));
  await send(node, "PUT /v1/kv/shop/long", fields);
  await send(node, "PUT /v1/kv/shop/long", { ...fields, field2500: "changed" });
  await open(page, "long");
  await sees(page, ".value .added", "changed");
  equal(await page.locator(".value .removed").count(), 1);
  await inspect(page, "history_diff");
}

async function deleteUnderRules({ page, node }: Visit): Promise<void> {
  for (const versions of [1, 3]) {
    await retain(node, `shop/keeps${versions}`, { versions });
    await send(node, `PUT /v1/kv/shop/keeps${versions}`, "kept");
  }
  await open(page, "keeps1");
  const asked = page.waitForEvent("dialog").then((one) => one.dismiss().then(() => one.message()));
  await click(page, "Delete");
  match(await asked, /not retained long enough for Undo/);
  equal(await send(node, "GET /v1/kv/shop/keeps1"), '"kept"');

  const { versionstamp } = JSON.parse(await send(node, "DELETE /v1/kv/shop/keeps3"));
  await until("an aged deletion", async () => {
    await send(node, "PUT /v1/kv/shop/clock", 1);
    return (await historyOf(node, "keeps3")).oldest > versionstamp;
  });
  await open(page, "keeps3");
  await click(page, "Undelete");
  await sees(page, ".toast", "shop/keeps3 was restored");
  equal(await send(node, "GET /v1/kv/shop/keeps3"), '"kept"');
}

async function browseTooFar({ page }: Visit): Promise<void> {
  for (const age of ["1 hour", "1 day"]) {
    await page.evaluate('location.hash = "#/keys"');
    await click(page, age);
    await sees(page, ".notice", "are no longer retained");
    await sees(page, ".tree .name", "shop/");
    equal(await page.getByText(/Cannot read/).count(), 0);
    if (age === "1 day") await inspect(page, "history_too_old");
    await page.evaluate('location.hash = "#/keys"');
    await page.locator(".keys .notice").waitFor({ state: "detached" });
  }
}

async function send(node: NodeProcess, line: string, json?: unknown): Promise<string> {
  const [method, path] = line.split(" ");
  const headers = { "content-type": "application/json", ...patience };
  const response = await node.ask(path, { method, headers, body: JSON.stringify(json) });
  const text = await response.text();
  ok(response.ok, text);
  return text;
}

function retain(node: NodeProcess, prefix: string, term: object): Promise<string> {
  return send(node, `PUT /v1/admin/retention?prefix=${prefix}`, term);
}

async function historyOf(
  node: NodeProcess,
  key: string,
): Promise<{ oldest: string; versions: { expiresAt: string | null }[] }> {
  return JSON.parse(await send(node, `GET /v1/history/shop/${key}`));
}

async function open(page: Page, key: string): Promise<void> {
  await page.evaluate(`location.hash = "#/keys/shop/${key}"`);
  await page.locator("article:has(.versions) h1").getByText(`shop/${key}`, { exact: true })
    .waitFor();
}

async function type(page: Page, text: string): Promise<void> {
  await click(page, "Edit");
  await page.getByLabel("New value").fill(text);
}

function button(page: Page, name: string): ReturnType<Page["getByRole"]> {
  return page.locator(".deeds, form, .toast, .tree, .nothing, :has(> .versions)")
    .getByRole("button", { name: new RegExp(`^${name}\\b`) });
}

function click(page: Page, name: string): Promise<void> {
  return button(page, name).click();
}

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}
