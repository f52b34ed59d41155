/**
 * Double clicks, lost responses, long lists and unusual values on the dashboard's Workers and Replication pages.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Locator, Page } from "npm:playwright-core@1.66.1";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { until } from "../../../cluster/cluster_life.ts";
import { isSweep } from "../../../support/share.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

type Json = ReturnType<JSON["parse"]>;
/** Sends a request such as `GET kv/a`. A string is sent as it is, by default as JSON. */
type Api = (request: string, body?: unknown, type?: string) => Promise<Json>;

interface Visit {
  readonly page: Page;
  readonly east: Api;
  readonly west: Api;
  readonly westUrl: string;
}

const patience = { "ankylo-timeout": "1m" };
/** Disables the request and toast timeouts. */
const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, ms === 8000 ? 1e9 : ms, ...rest);`;

const flows: Record<string, (visit: Visit) => Promise<void>> = {
  "every dead job can be reached, and a double click redrives one": redriveOne,
  "a redrive and a purge of several pages survive lost responses": changeAll,
  "a job is found, shown in full, and cancelled once": inspectJob,
  "a double click revokes one lease, and a lost response is a success": revoke,
  "locks are listed among values of every kind, page by page": listLocks,
  "a conflict shows what it writes, and a double click resolves one": resolve,
  "every kind of losing write leaves the value and the TTL that were shown": applyEveryKind,
};

Deno.test({
  name: "dashboard: jobs, leases, locks and conflicts are shown in full and changed once",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      const start = async (flags: string[]) => {
        const node = await spawnServe(await Deno.makeTempDir({ dir: folder }), flags);
        stack.defer(async () => void await node.stop());
        return node.url;
      };
      const [eastUrl, westUrl] = [await start(["--shards", "2"]), await start([])];
      const page = await stack.use(await launchChromium()).newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(60_000);
      const errors: string[] = [];
      page.on("pageerror", (error) => void errors.push(String(error)));
      page.on("dialog", (dialog) => void dialog.accept());
      await page.addInitScript(pageSetup);
      await page.setExtraHTTPHeaders(patience);
      await page.goto(eastUrl);
      const visit = { page, east: apiOf(eastUrl), west: apiOf(westUrl), westUrl };
      for (const [name, flow] of Object.entries(flows)) await test.step(name, () => flow(visit));
      deepEqual(errors, []);
    }),
});

async function redriveOne({ page, east }: Visit): Promise<void> {
  const jobs = Array.from({ length: 45 }, (_, at) => ({ jobId: `mail-${at}`, value: { at } }));
  await east("POST txn", {
    mutations: jobs.map((job) => ({ op: "enqueue", queue: "mail", attempts: 3, ...job })),
  });
  for (const _ of [1, 2, 3]) {
    const { items } = await east("POST queue/mail/take?limit=45");
    for (const { id } of items) {
      await east("POST queues/mail/release", { id, delay: "0s", reason: "550\nmailbox full" });
    }
  }
  const dead = (await east("GET queue/mail%2Fdead?peek=45")).items.map(({ jobId }: Json) => jobId);
  await open(page, "workers?queue=mail");
  for (const first of [dead[20], dead[40]]) {
    await page.getByRole("link", { name: "More dead jobs" }).click();
    await row(page, first).waitFor();
  }
  equal(await row(page, dead[44]).locator("[data-title=Tries]").innerText(), "3");
  await doubleClick(button(row(page, dead[40]), "Redrive"));
  await sees(page, ".toast", "1 job moved back");
  await row(page, dead[40]).getByText("ready").waitFor();
  equal((await east("GET queue/mail")).dead, 44);

  await east(`POST queue/mail?job_id=${dead[41]}`, 1);
  await button(row(page, dead[41]), "Redrive").click();
  await sees(page, ".toast", `"${dead[41]}" is in use`);
  await inspect(page, "dead_jobs");
  await button(page, "Dismiss").click();
}

async function changeAll({ page, east }: Visit): Promise<void> {
  const mutations = Array(550).fill({ op: "enqueue", queue: "bulk/dead", value: 1 });
  for (const _ of [1, 2]) await east("POST txn", { mutations });
  await open(page, "workers?queue=bulk");
  await page.getByRole("link", { name: "More dead jobs" }).waitFor();
  await using _ = await loseFirstResponses(page, /\/(redrive|purge)\?/);
  await doubleClick(button(page, "Redrive all"));
  await sees(page, ".toast", "1,100 jobs moved back");
  await page.getByRole("link", { name: "More jobs" }).waitFor();
  await doubleClick(button(page, "Purge waiting"));
  await sees(page, ".toast", "1,100 jobs deleted");
  const { ready, dead } = await east("GET queue/bulk?fresh");
  deepEqual([ready, dead], [0, 0]);
}

async function inspectJob({ page, east }: Visit): Promise<void> {
  const letter = `Dear Ada,\r\nsecond line\n${"word ".repeat(100)}the end`;
  await east("POST queue/post?job_id=letter", letter, "text/plain");
  await east("POST queue/post?job_id=binary", new Uint8Array([0, 255, 1]), "image/png");
  for (const [at, json] of ["1.0", "null", "[1e2]", '{"a":12345678901234567890}'].entries()) {
    await east(`POST queue/post?job_id=json-${at}`, json);
  }
  await open(page, "workers?queue=post");
  await sees(page, "td", '{"a":12345678901234567890}');
  equal(await row(page, "json-0").locator("[data-title=Value]").innerText(), "1.0");
  ok((await row(page, "letter").innerText()).includes("Dear Ada,\nsecond line\n"));
  await inspect(page, "payloads");
  await page.setViewportSize({ width: 390, height: 900 });
  ok(await row(page, "letter").getByText("letter").isVisible());
  const box = await row(page, "letter").locator("[data-title=Value]").boundingBox();
  ok(box !== null && box.width > 300, "the payload has the width of a phone");
  for (const [jobId, text] of [["binary", "00 ff 01"], ["letter", "word the end"]]) {
    await button(row(page, jobId), "Show all").click();
    await sees(page, "dialog .value", text);
    if (jobId === "letter") await inspect(page, "job_details");
    await button(page, "Close").click();
  }

  await east("POST queue/post?job_id=spaced%20", "exact", "text/plain");
  const found = page.locator("section", { hasText: "Find a job" });
  for (const [typed, text] of [[" letter ", "Dear Ada"], ["spaced ", "exact"]]) {
    await page.getByLabel("Job ID").fill(typed);
    await page.keyboard.press("Enter");
    await found.getByText(text).waitFor();
  }
  await using _ = await loseFirstResponses(page, /\/jobs\/json/);
  await doubleClick(button(row(page, "json-0"), "Cancel"));
  await sees(page, ".toast", "A ready job was cancelled");
  await row(page, "json-0").waitFor({ state: "detached" });
  equal((await east("GET queue/post")).ready, 6);
}

async function revoke({ page, east }: Visit): Promise<void> {
  for (let count = 0; count < 13; count++) await east("POST leases", { ttl: "10m" });
  const { leases } = await east("GET leases");
  await open(page, "workers");
  await page.getByRole("link", { name: "More leases" }).click();
  await doubleClick(button(row(page, leases[10].id), "Revoke"));
  await sees(page, ".toast", `${leases[10].id} was revoked`);
  await row(page, leases[10].id).waitFor({ state: "detached" });
  await using _ = await loseFirstResponses(page, /\/leases\//);
  await button(row(page, leases[11].id), "Revoke").click();
  await sees(page, ".toast[role=status]", `${leases[11].id} was revoked`);
  equal((await east("GET leases")).leases.length, 11);
}

async function listLocks({ page, east }: Visit): Promise<void> {
  const values = ["1.0", "null", '["held"]', '{"toString":1}', "12345678901234567890", "true"];
  for (const [at, json] of values.entries()) await east(`PUT kv/lock/a${at}?ttl=1h`, json);
  await east("PUT kv/lock/a%FF?ttl=1h", new Uint8Array([255]), "application/octet-stream");
  const set = (key: string, value: string) => ({ op: "set", key, value, ttl: "1h" });
  await east("POST txn", {
    mutations: Array.from({ length: 987 }, (_, at) => set(`lock/b${at}`, "other")),
  });
  const waiters = [..."123456"].map((at) =>
    set(`lock/c/waiting{lock/c}/000000000${at}-x`, `waiting: w${at}`)
  );
  await east("POST txn", {
    mutations: [set("lock/c", "held by ada"), ...waiters, set("lock/d", "held by zoe")],
  });
  await open(page, "workers");
  await button(page, "2 more waiters").click();
  await sees(page, "tr", /ada.*w5.*next page/s);
  equal(await page.locator("[data-title=Holder]").count(), 1);
  await page.getByRole("link", { name: "More locks" }).click();
  await sees(page, "tr", /previous page.*w6/s);
  await page.getByLabel("Prefix of locks").fill("lock/d ");
  await page.keyboard.press("Enter");
  await sees(page, "tr", /lock\/d\s*zoe/);
  for (const [at, json] of values.entries()) {
    await open(page, `keys/lock/a${at}`);
    await sees(page, "h1", `a${at}`);
    await sees(page, ".value", json.replace(/[[\]{}]|:1/g, ""));
  }
}

async function resolve({ page, east, west, westUrl }: Visit): Promise<void> {
  const holds = (api: Api, key: string, value: unknown) =>
    until(key, async () => {
      const { entries } = await api(`GET kv?prefix=cart/${key}`);
      return JSON.stringify(entries[0]?.value) === JSON.stringify(value);
    });
  await east("PUT admin/links/west", { url: westUrl, as: "east", prefixes: ["cart/"] });
  await east("PUT admin/conflicts?prefix=cart/", { policy: "merge" });
  await until("the policy", async () => (await west("GET admin/conflicts")).policies.length > 0);
  await east("PUT kv/cart/a", { color: "red", size: 1 });
  await holds(west, "a", { color: "red", size: 1 });
  await east("POST admin/links/west/pause");
  await west("PUT kv/cart/a", { color: "blue", size: 1 });
  await west("PUT kv/cart/b?ttl=1h", '"west"');
  const others = [..."cdefghijkl"];
  for (const key of others) await west(`PUT kv/cart/${key}`, '"west"');
  await east("PUT kv/cart/a", { color: "green", size: 2 });
  for (const key of ["b", ...others]) await east(`PUT kv/cart/${key}`, '"east"');
  await east("POST admin/links/west/resume");
  const openCount = async () => (await east("GET conflicts")).conflicts.length;
  await until("the conflicts", async () => await openCount() === 12);

  await open(page, "replication");
  const conflict = (key: string) => page.locator(".conflict", { hasText: `cart/${key}` });
  await conflict("b").getByText("Does not expire").waitFor();
  const result = await conflict("a").getByLabel("Result if applied").innerText();
  const shown = JSON.parse(result.replaceAll("+", ""));
  deepEqual(shown, { color: "blue", size: 2 });
  await inspect(page, "conflicts");
  await page.getByRole("link", { name: "More conflicts" }).click();
  await doubleClick(button(conflict("k"), "Apply losing write"));
  await conflict("k").waitFor({ state: "detached" });
  equal(await openCount(), 11);
  await page.getByRole("link", { name: "First conflicts" }).click();
  await doubleClick(button(conflict("c"), "Keep current value"));
  await conflict("c").waitFor({ state: "detached" });
  equal(await openCount(), 10);
  {
    await using _ = await loseFirstResponses(page, /\/conflicts\//);
    await button(conflict("a"), "Apply losing write").click();
    await sees(page, ".toast", "The losing write was applied to cart/a");
    for (const site of [east, west]) await holds(site, "a", shown);
  }
  await page.route(/\/conflicts\//, async (route) => {
    await east("PUT kv/cart/d", '"newer"');
    await route.continue();
  }, { times: 1 });
  await button(conflict("d"), "Apply losing write").click();
  await sees(page, ".toast", "Nothing was written");
  await conflict("d").getByText("newer").waitFor();
}

async function applyEveryKind({ page, east, west }: Visit): Promise<void> {
  const document = { color: "red", size: 1 };
  const patch = (value: object) => ({ op: "merge", value });
  const cases: Record<string, readonly [west: object, east: object]> = {
    patched: [patch({ color: "blue", note: "new" }), patch({ color: "green", size: 2 })],
    deleted: [{ op: "delete" }, { op: "set", value: "east" }],
    revived: [{ op: "set", value: "west", ttl: "3h" }, { op: "delete" }],
    expiring: [{ op: "set", value: { color: "blue" }, ttl: "3h" }, patch({ color: "green" })],
    shortened: [{ op: "touch", ttl: "10m" }, { op: "set", value: "east", ttl: "2h" }],
    expired: [{ op: "touch", ttl: "1ms" }, { op: "set", value: document, ttl: "2h" }],
    counted: [{ op: "add", value: 3 }, { op: "set", value: "east" }],
  };
  const write = (api: Api, name: string, mutation: object) =>
    api("POST txn", { mutations: [{ key: `cart/x/${name}`, ...mutation }] });
  for (const name of Object.keys(cases)) {
    await write(east, name, { op: "set", value: name === "counted" ? 10 : document, ttl: "1h" });
  }
  const count = async () => (await west("GET kv?prefix=cart/x/&count_only")).count;
  await until("the keys", async () => await count() === Object.keys(cases).length);
  await east("POST admin/links/west/pause");
  for (const [name, [mutation]] of Object.entries(cases)) await write(west, name, mutation);
  for (const [name, [, mutation]] of Object.entries(cases)) await write(east, name, mutation);
  await east("POST admin/links/west/resume");
  for (const name of Object.keys(cases)) {
    const key = `cart/x/${name}`;
    const conflicts = async () => (await east(`GET conflicts?key=${key}`)).conflicts;
    await until(`a conflict on ${key}`, async () => (await conflicts()).length === 1);
    const [{ lost, taken }] = await conflicts();
    await open(page, `replication/${key}`);
    await sees(page, ".conflict", key);
    equal(await page.getByText("Result if applied").count(), taken ? 1 : 0);
    await button(page, "Apply losing write").click();
    await sees(page, ".toast", `applied to ${key}`);
    const [stored = {}] = (await east(`GET kv?prefix=${key}`)).entries;
    const { value, expiresAt } = taken ?? lost;
    deepEqual([stored.value, stored.expiresAt], [value, expiresAt], key);
  }
}

function apiOf(url: string): Api {
  return async (request, given, type = "application/json") => {
    const [method, path] = request.split(" ");
    const isRaw = typeof given === "string" || given instanceof Uint8Array;
    const response = await fetch(`${url}/v1/${path}`, {
      method,
      headers: { "content-type": type, ...patience },
      body: isRaw ? given as BodyInit : JSON.stringify(given),
    });
    const text = await response.text();
    ok(response.ok, `${request}: ${text}`);
    return JSON.parse(text);
  };
}

/** Lets the first attempt of each matching write reach the node, and drops its response. */
async function loseFirstResponses(page: Page, url: RegExp): Promise<AsyncDisposable> {
  const seen = new Set<string>();
  await page.route(url, async (route) => {
    const key = route.request().headers()["idempotency-key"];
    if (key === undefined || seen.has(key)) return await route.continue();
    seen.add(key);
    await route.fetch({ timeout: 0 });
    await route.abort();
  });
  return {
    async [Symbol.asyncDispose](): Promise<void> {
      await page.unroute(url);
      ok(seen.size > 0, "a response was lost");
    },
  };
}

/** Clicks twice at one point of the screen, whatever is there by then. */
async function doubleClick(target: Locator): Promise<void> {
  await target.click({ trial: true });
  const { x, y, width, height } = await target.boundingBox() ?? { x: 0, y: 0, width: 0, height: 0 };
  const page = target.page();
  await page.mouse.click(x + width / 2, y + height / 2);
  await page.waitForTimeout(150);
  await page.mouse.click(x + width / 2, y + height / 2);
}

async function open(page: Page, place: string): Promise<void> {
  await page.goto(new URL(`#/${place}`, page.url()).href);
}

function row(page: Page, text: string): Locator {
  return page.locator("tr", { has: page.getByText(text, { exact: true }) });
}

function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}
