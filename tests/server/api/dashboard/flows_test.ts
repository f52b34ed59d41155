/**
 * The dashboard's data workflows in Chromium, against three nodes that are linked to a second cluster.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { until } from "../../../cluster/cluster_life.ts";
import { ClusterProcesses } from "../../../cluster/cluster_processes.ts";
import type { NodeProcess } from "../../../cluster/node_process.ts";
import { isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

interface Visit {
  readonly page: Page;
  readonly east: NodeProcess;
  readonly west: NodeProcess;
}

const id = "1234567890123456789";
const patience = { "ankylo-timeout": "1m" };
/** Disables the request and toast timeouts, polls faster, and sets the browser's clock ten minutes ahead. */
const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout, now = Date.now;
  window.setTimeout = (run, ms, ...rest) => after(run, { 8000: 1e9, 5000: 1000 }[ms] ?? ms, ...rest);
  Date.now = () => now() + 600_000;`;

Deno.test({
  name: "dashboard: a browser works with the data of linked clusters",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withFolder(async (folder) => {
      await using stack = new AsyncDisposableStack();
      const start = async (nodeCount: number) => {
        const directory = await Deno.makeTempDir({ dir: folder });
        const cluster = await ClusterProcesses.start({ directory, nodeCount, isDirect: true });
        stack.defer(() => cluster.remove());
        for (const node of cluster.nodes) await until("a write", () => node.takesWrite());
        return cluster.nodes[nodeCount - 1];
      };
      const east = await start(3), west = await start(1);
      const page = await stack.use(await launchChromium()).newPage({ reducedMotion: "reduce" });
      page.setDefaultTimeout(120_000);
      const errors: string[] = [];
      page.on("pageerror", (error) => void errors.push(String(error)));
      await page.addInitScript(pageSetup);
      await page.setExtraHTTPHeaders(patience);
      await page.goto(east.url);
      const flows = {
        "a query shows its plan and creates the advised index": query,
        "an edit preserves digits, BOM, line endings, type and TTL": edit,
        "results are sorted, totaled, grouped and downloaded": explore,
        "no shortcut acts while editing": typeAfterEdit,
        "a dialog takes the first keystroke": typeIntoDialog,
        "unsaved input is dropped only after asking": keepInput,
        "a TTL is set and removed": editTtl,
        "a key is found by a part of its name, and revealed in the tree": search,
        "undo and restore preserve the TTL": undo,
        "a new key is validated and overwrites nothing": create,
        "Deno KV keys are browsed by part": browseTuples,
        "conflicts are announced, compared and resolved": resolve,
        "a lock shows its holder": showLock,
        "every replica reports its size": compareSizes,
        "a drain asks first if the cluster needs the node": drain,
      };
      for (const [name, flow] of Object.entries(flows)) {
        await test.step(name, () => flow({ page, east, west }));
      }
      deepEqual(errors, []);
    }),
});

async function query({ page, east }: Visit): Promise<void> {
  const mutations = Array.from(
    { length: 1_500 },
    (_, age) => ({ op: "set", key: `my users/${age}`, value: { city: "Graz", age } }),
  );
  await send(east, "POST /v1/txn", { body: JSON.stringify({ mutations }) });
  await send(east, "PUT /v1/kv/my users/ada", { body: `{"city":"New York+","age":36,"id":${id}}` });
  await open(page, "query");
  await page.getByLabel("Key prefix").fill("my users/");
  await click(page, "Run query");
  await click(page, "Show more");
  await sees(page, "h2", "First 200 of 1,501 results");
  // A sorted list outlives its cursor.
  const hasCursor = (url: URL) => url.searchParams.has("cursor");
  await page.route(
    hasCursor,
    (route) => route.fulfill({ status: 410, json: { code: "cursor_expired" } }),
  );
  await page.getByRole("columnheader", { name: "age" }).getByRole("button").click();
  await sees(page, "h2", "First 100 of 1,501 results");
  await click(page, "Show more");
  await sees(page, "h2", "First 200 of 1,501 results");
  await page.unroute(hasCursor);
  await page.getByRole("columnheader", { name: "Key" }).getByRole("button").click();
  await sees(page, "th[aria-sort]", "Key");
  await page.getByLabel("Conditions").fill("=1");
  await click(page, "Run query");
  await sees(page, "[role=alert]", "where");
  await page.getByLabel("Conditions").fill(
    'city = New York+\n\nage>=18\n(age >= 18 or nocase(city) *= "x or y = z")',
  );
  await page.getByLabel("Select fields").fill("id, city");
  await click(page, "Run query");
  await sees(page, "td.number", id);
  await sees(page, "td", "scan (chosen)");
  await inspect(page, "query");
  await click(page, "Create index");
  await sees(page, "td", "index city,age");
  await sees(page, "td", /index.*chosen/);
}

async function edit({ page, east }: Visit): Promise<void> {
  const values = {
    "application/json": `{"b":"old", "1":${id},\r\n"price":19.90}\n`,
    "application/vnd.api+json": `\ufeff["old",${id}]`,
    "text/plain": `\ufeffGrüße\r\nold\n${id}\r\n`,
    "application/octet-stream": `<b>old</b>: ${id}\r`,
  };
  for (const [type, body] of Object.entries(values)) {
    await send(east, `PUT /v1/kv/${type}?ttl=30d`, { body, type });
    const before = await newest(east, type);
    await open(page, `keys/${type}`);
    await sees(page, "h1", type);
    await sees(page, ".value", id);
    await click(page, "Edit");
    const editor = page.getByLabel("New value");
    await editor.fill((await editor.inputValue()).replace("old", "new"));
    if (type === "application/json") await inspect(page, "edit");
    await click(page, "Save");
    await sees(page, ".toast", `${type} was saved`);
    equal(await send(east, `GET /v1/kv/${type}`), body.replace("old", "new"));
    const after = await newest(east, type);
    equal(after.contentType, type);
    sameExpiry(after, before);
  }
}

async function explore({ page, east }: Visit): Promise<void> {
  const mutations = Array.from({ length: 120 }, (_, n) => ({
    op: "set",
    key: `order/${100 + n}`,
    value: { state: n % 4 ? "paid" : "=open", price: 0.1, line: { count: n }, note: 'a "b",\nc' },
  }));
  await send(east, "POST /v1/txn", { body: JSON.stringify({ mutations }) });
  await open(page, "query?prefix=order/&run=1");
  await sees(page, "h2", "First 100 of 120 results");
  await sees(page, "tfoot", /Total of these 100.*10\.0.*4950/);
  for (const direction of ["ascending", "descending"]) {
    await click(page, "line.count");
    await sees(page, `th[aria-sort=${direction}]`, "line.count");
  }
  await sees(page, "tbody tr:first-child", "order/219");
  await sees(page, "h2", "Plan");
  await inspect(page, "results");
  const downloaded = async (button: string) => {
    const [file] = await Promise.all([page.waitForEvent("download"), click(page, button)]);
    return Deno.readTextFileSync(await file.path()).replace(/^\ufeff/, "");
  };
  const csv = (await downloaded("Download CSV")).split("\r\n");
  deepEqual(
    [csv.length, csv[0], csv[4]],
    [
      122,
      '"(key)","state","price","line.count","note"',
      `"order/216","'=open",0.1,116,"a ""b"",\nc"`,
    ],
  );
  const lines = (await downloaded("Download NDJSON")).trimEnd().split("\n");
  deepEqual([lines.length, JSON.parse(lines[0]).value], [120, mutations[119].value]);
  await page.getByLabel("Group by").pressSequentially("state\n");
  await sees(page, "h2", "2 groups");
  await sees(page, "tbody tr:first-child", /paid.*90.*75/);
  await inspect(page, "groups");
  equal(await downloaded("Download CSV"), `"state","count"\r\n"paid",90\r\n"'=open",30\r\n`);
}

async function typeAfterEdit({ page, east }: Visit): Promise<void> {
  await send(east, "PUT /v1/kv/config", { body: '{"a":1}' });
  await open(page, "keys/config");
  await sees(page, "h1", "config");
  const theme = () => page.evaluate("document.documentElement.dataset.theme");
  const themeBefore = await theme();
  // The first keystrokes arrive before the value does.
  const typed = Promise.withResolvers<void>();
  await page.route("**/v1/kv/config", (route) => typed.promise.then(() => route.continue()), {
    times: 1,
  });
  await click(page, "Edit");
  await page.keyboard.type("tax");
  typed.resolve();
  await page.waitForSelector("textarea:focus");
  await click(page, "Format");
  await page.keyboard.type("tax");
  ok((await page.inputValue("textarea")).includes("tax"));
  await page.click("h1");
  await page.keyboard.type("taxgo/?[u");
  await page.keyboard.press("Control+k");
  await answering(page, true, () => click(page, "Cancel"));
  await sees(page, ".value", '"a"');
  deepEqual([await theme(), await page.locator("dialog").count()], [themeBefore, 0]);
  equal(await send(east, "GET /v1/kv/config"), '{"a":1}');
}

async function typeIntoDialog({ page }: Visit): Promise<void> {
  for (const opener of ["Find a key", "New key"]) {
    // An observer runs before the browser handles further input.
    await page.evaluate(`void new MutationObserver((_, observer) => {
      if (!document.querySelector("dialog")) return;
      observer.disconnect();
      window.hadFocus = document.activeElement.matches("dialog[open] input");
    }).observe(document.body, { childList: true, subtree: true })`);
    await click(page, opener);
    await page.waitForSelector("dialog[open]");
    equal(await page.evaluate("hadFocus"), true, opener);
    await page.keyboard.press("Escape");
    await page.waitForSelector("dialog", { state: "detached" });
  }
}

async function keepInput({ page, east }: Visit): Promise<void> {
  for (const body of ["1", "2"]) await send(east, "PUT /v1/kv/draft", { body });
  await open(page, "keys/draft");
  await sees(page, "h1", "draft");
  await click(page, "Edit");
  await page.waitForSelector("textarea:focus");
  await page.keyboard.press("End");
  await page.keyboard.type("3");
  const exits = [
    () => click(page, "Cancel"),
    () => click(page, "New key"),
    () => page.click(".versions li:nth-child(2) button"),
    () => page.click(".tree a[title=config]"),
    () => page.click("nav a[href='#/query']"),
    () => page.evaluate("setTimeout(() => location.reload())"),
    () => page.evaluate("history.back()"),
  ];
  for (const exit of exits) {
    await answering(page, false, exit);
    await page.waitForFunction("location.hash === '#/keys/draft'");
    equal(await page.inputValue("textarea"), "23");
  }
  // An expired token replaces the page with the login form.
  await page.route("**/v1/token", (route) => route.fulfill({ status: 401, json: { status: 401 } }));
  await page.getByLabel("Access token").waitFor();
  await page.unroute("**/v1/token");
  await click(page, "Log in");
  equal(await page.inputValue("textarea"), "23");
  await page.evaluate("sessionStorage.clear()");
  await answering(page, true, () => click(page, "New key"));
  await page.locator("dialog form").getByLabel("Key").pressSequentially("half");
  await answering(page, false, () => page.keyboard.press("Escape"));
  equal(await page.locator("dialog[open] form").getByLabel("Key").inputValue(), "half");
  await answering(page, true, () => click(page, "Cancel"));
  await sees(page, ".value", "2");
}

async function editTtl({ page, east }: Visit): Promise<void> {
  await send(east, "PUT /v1/kv/cache", { body: `[${id}]` });
  await open(page, "keys/cache");
  await sees(page, "h1", "cache");
  await click(page, "Set TTL");
  await page.keyboard.type("next\n");
  await sees(page, ".toast", "ttl");
  await page.keyboard.press("Control+a");
  await page.keyboard.type("30d");
  await inspect(page, "ttl");
  await page.keyboard.press("Enter");
  await sees(page, ".key-title", /expires in 30.days/);
  await click(page, "Set TTL");
  await click(page, "Remove TTL");
  await sees(page, ".toast", "no longer expires");
  equal((await newest(east, "cache")).expiresAt ?? null, null);
  equal(await send(east, "GET /v1/kv/cache"), `[${id}]`);
}

async function search({ page, east }: Visit): Promise<void> {
  await send(east, "PUT /v1/kv/my users/zone/SFO", { body: "1" });
  await page.getByLabel("Search keys").pressSequentially("users/1\n");
  await sees(page, "h2", "100 keys with");
  await click(page, "Search further");
  await sees(page, "h2", "200 keys with");
  equal(new Set(await page.locator(".matches a").allTextContents()).size, 200);
  await page.keyboard.press("Control+k");
  await page.waitForSelector(".palette input:focus");
  await page.keyboard.type("sfo");
  await sees(page, "#found", "contain “sfo”");
  await page.keyboard.press("Enter");
  await sees(page, "h2", "1 key with");
  await inspect(page, "search");
  // Its folder follows 1,500 keys.
  await page.click(".matches a");
  await sees(page, ".tree [aria-selected=true]", "SFO");
  await open(page, "keys/my%20users/ada");
  await sees(page, ".tree [aria-selected=true]", "ada");
  await inspect(page, "revealed");
  await page.getByRole("treeitem", { name: "my users/" }).click();
}

/** Does something that must raise a confirmation, and accepts or dismisses that. */
async function answering(page: Page, accepts: boolean, act: () => Promise<unknown>): Promise<void> {
  const answered = page.waitForEvent("dialog").then((one) =>
    accepts ? one.accept() : one.dismiss()
  );
  await Promise.all([answered, act()]);
}

async function undo({ page, east }: Visit): Promise<void> {
  for (const body of ["1", "2"]) await send(east, "PUT /v1/kv/session?ttl=30d", { body });
  const before = await newest(east, "session");
  await open(page, "keys/session");
  await sees(page, "h1", "session");
  await click(page, "Delete");
  await sees(page, ".toast", "session was deleted");
  await click(page, "Undo");
  await sees(page, ".toast", "session was restored");
  sameExpiry(await newest(east, "session"), before);
  await page.click(".versions li:nth-child(4) button");
  await click(page, "Restore this version");
  await sees(page, ".toast", "to its value");
  equal(await send(east, "GET /v1/kv/session"), "1");
  sameExpiry(await newest(east, "session"), before);
}

async function create({ page, east }: Visit): Promise<void> {
  await send(east, "PUT /v1/kv/taken", { body: "1" });
  await click(page, "New key");
  const submit = async (fields: Record<string, string>) => {
    for (const [label, text] of Object.entries(fields)) {
      await page.locator("dialog form").getByLabel(label).fill(text);
    }
    await page.click("dialog .main");
  };
  await submit({ Key: "taken", Value: '{"id":1,}' });
  await sees(page, "[role=alert]", "Invalid JSON");
  await submit({ Value: `{"id":${id}}`, TTL: "soon" });
  await sees(page, "[role=alert]", "ttl");
  await submit({ TTL: "30d" });
  await sees(page, "[role=alert]", "already exists");
  await inspect(page, "create");
  await submit({ Key: "a b+ü?" });
  await sees(page, ".key-title", /a b\+ü\?.*application\/json.*expires in 30.days/);
  equal(await send(east, "GET /v1/kv/a%20b+ü%3F"), `{"id":${id}}`);
  await click(page, "New key");
  await submit({ Key: "['typed', 2]", Value: "by hand" });
  await sees(page, ".tree [aria-selected=true]", '["typed", 2]');
}

async function browseTuples({ page, east }: Visit): Promise<void> {
  const script = `
    const kv = await Deno.openKv(Deno.args[0]), write = kv.atomic();
    if ((await kv.get(["typed", 2])).value !== "by hand") Deno.exit(1);
    for (let n = 0; n < 150; n++) write.set(["log", n], n);
    for (const key of [["user"], ["user", 1], ["user", 2, "a/b"], ["user\\0", 1]]) write.set(key, { name: "Ada" });
    await write.sum(["visits"], ${id}n).commit();`;
  const { success } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", "--no-config", "--unstable-kv", script, east.url],
    env: { DENO_KV_ACCESS_TOKEN: "unused" },
  }).output();
  ok(success);
  const choose = (name: string) => page.getByRole("treeitem", { name, exact: true }).click();
  for (const name of ['["log", …]', "Show more", '["log", 149]']) await choose(name);
  await sees(page, ".value", "149");
  for (const name of ['["log", …]', '["user", …]', '["user", 2, …]', '["user", 2, "a/b"]']) {
    await choose(name);
  }
  await sees(page, ".value", "Ada");
  deepEqual(await page.locator(".tree .name", { hasText: '["user' }).allTextContents(), [
    '["user", …]',
    '["user", 2, …]',
    '["user", 2, "a/b"]',
    '["user", 1]',
    '["user\\u0000", …]',
    '["user"]',
  ]);
  await inspect(page, "tuples");
  await page.keyboard.press("Control+k");
  await page.fill(".palette input", '["visits"');
  await page.click("#found .mono");
  await sees(page, ".value", id);
}

async function resolve({ page, east, west }: Visit): Promise<void> {
  const cart = (count: number) => `{"customer":${id},"count":${count}}`;
  await send(east, "PUT /v1/admin/links/west", {
    body: JSON.stringify({ url: west.url, as: "east", prefixes: ["cart/"] }),
  });
  await send(east, "PUT /v1/kv/cart/3", { body: cart(0) });
  const reaches = (key: string, text: string) =>
    until(key, async () => await (await west.ask(`/v1/kv/${key}`)).text() === text);
  await reaches("cart/3", cart(0));
  await send(east, "POST /v1/admin/links/west/pause");
  await open(page, "replication");
  await sees(page, "td", "paused");
  for (const key of [1, 2, 3]) await send(west, `PUT /v1/kv/cart/${key}`, { body: cart(1) });
  for (const key of [1, 2]) await send(east, `PUT /v1/kv/cart/${key}`, { body: cart(2) });
  await send(east, "DELETE /v1/kv/cart/3");
  await send(east, "POST /v1/admin/links/west/resume");
  await open(page, "overview");
  await sees(page, ".notice", "unresolved conflicts");
  await sees(page, ".questions", /Data\s*1,\d{3} keys.*KiB/);
  await inspect(page, "overview");
  await page.getByText("Compare and resolve").click();
  await sees(page, ".conflict", "cart/3");
  await sees(page, ".conflict .value", id);
  await inspect(page, "replication");
  for (
    const [key, button, count] of [
      ["cart/1", "Apply losing", 1],
      ["cart/2", "Keep current", 2],
      ["cart/3", "Apply losing", 1],
    ] as const
  ) {
    await open(page, `keys/${key}`);
    await page.getByText("Compare and resolve").click();
    await click(page, button);
    await sees(page, "p", "No unresolved conflicts");
    equal(await send(east, `GET /v1/kv/${key}`), cart(count));
    await reaches(key, cart(count));
  }
}

async function showLock({ page, east }: Visit): Promise<void> {
  for (const [body, holder] of [["held by <ada>", "<ada>"], ["held", "a client of"]]) {
    await send(east, "PUT /v1/kv/lock/deploy?ttl=1h", { body, type: "text/plain" });
    await open(page, "keys/lock/deploy");
    await sees(page, ".notice", `Lock held by ${holder}`);
  }
  await inspect(page, "lock");
}

async function compareSizes({ page, east }: Visit): Promise<void> {
  // Only this replica flushes its memtable.
  const job = JSON.parse(await send(east, "POST /v1/admin/vacuum", { body: "{}" }));
  await until(
    "a vacuum",
    async () => JSON.parse(await send(east, `GET /v1/admin/jobs/${job.id}`)).state === "done",
  );
  await until("similar sizes", async () => {
    const { nodes } = JSON.parse(await send(east, "GET /v1/overview"));
    const sizes = nodes.map(({ disk }: { disk?: { logicalBytes: number } }) => disk?.logicalBytes);
    const isFlushed = nodes.some(({ disk }: { disk?: Record<string, number> }) =>
      disk?.liveBytes !== disk?.logicalBytes
    );
    return isFlushed && Math.min(...sizes) > Math.max(50_000, 0.9 * Math.max(...sizes));
  });
  await open(page, "storage");
  for (const node of [1, 2, 3]) {
    await sees(page, `.headline + div tr:nth-child(${node}) td:nth-child(5)`, "KiB");
  }
  await inspect(page, "storage");
}

async function send(
  node: NodeProcess,
  line: string,
  { body, type = "application/json" }: { body?: string; type?: string } = {},
): Promise<string> {
  const [method, path] = line.split(/ (.*)/);
  const response = await node.ask(path, {
    method,
    body,
    headers: { "content-type": type, ...patience },
  });
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(await response.bytes());
  ok(response.ok, text);
  return text;
}

async function newest(node: NodeProcess, key: string): Promise<Record<string, string>> {
  return JSON.parse(await send(node, `GET /v1/history/${key}`)).versions[0];
}

/** A TTL counts from its commit, so it can drift by the time between the writes and the resolution of `Date`. */
function sameExpiry(after: Record<string, string>, before: Record<string, string>): void {
  const difference = (field: string) => Date.parse(after[field]) - Date.parse(before[field]);
  ok(Math.abs(difference("expiresAt")) <= difference("time") + 5_000, `${after.expiresAt}`);
}

async function open(page: Page, place: string): Promise<void> {
  await page.evaluate(`location.hash = "#/${place}"`);
}

function click(page: Page, name: string): Promise<void> {
  return page.getByRole("button", { name: new RegExp(`^${name}`) }).click();
}

function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor();
}

async function drain({ page, east, west }: Visit): Promise<void> {
  const asked: string[] = [];
  page.removeAllListeners("dialog");
  page.on("dialog", (dialog) => {
    void (asked.push(dialog.message()) === 1 ? dialog.dismiss() : dialog.accept());
  });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  let drainCount = 0;
  page.on("request", (request) => void (request.url().endsWith("/drain") && drainCount++));
  await page.goto(`${east.url}/#/cluster/${east.setting.name}`);
  await button("Drain").click();
  await page.locator(".toast", { hasText: "can be stopped" }).waitFor();
  deepEqual([...asked], []);
  await page.goto(`${west.url}/#/cluster/${west.setting.name}`);
  for (const count of [1, 2]) {
    await button("Drain").click();
    await until("a question", () => Promise.resolve(asked.length === count));
  }
  await page.locator(".toast", { hasText: /is drained\. Warning: even after draining/ }).waitFor();
  ok(asked[0].includes(`losing node ${west.setting.name} would stop`), asked[0]);
  equal(drainCount, 2);
}
