/**
 * The dashboard in a real browser, against a real node.
 *
 * It needs Chromium: that of `CHROMIUM`, or one on the `PATH`.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Page } from "npm:playwright-core@1.66.1";
import { placeNames } from "../../../../server/api/dashboard/core/place.js";
import { hasChromium, launchChromium } from "../../../support/chromium.ts";
import { isLongRun } from "../../../support/share.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const reason = hasChromium ? "" : " (left out: there is no Chromium)";

/** A machine under load is slow, and only a page that never answers fails. */
const answerMsMax = 120_000;
/** Places where axe-core looks for barriers. It takes seconds for each. */
const judgedPlaces = ["overview"];
const token = "a-token-for-the-page";
const patience = { "ankylo-timeout": "2m" };
/** Takes the times out of the page that a slow machine would miss: of a request, and of a toast. */
const patientPage = `
  AbortSignal.timeout = () => new AbortController().signal;
  const after = setTimeout;
  window.setTimeout = (run, ms, ...rest) => after(run, ms === 8000 ? 1e9 : ms, ...rest);`;

/** A page that has its token, and the keys of its node. */
interface Visit {
  readonly page: Page;
  put(key: string, value: string | Uint8Array<ArrayBuffer>): Promise<void>;
  get(key: string): Promise<string>;
}

Deno.test({
  name: `dashboard: a browser shows a node, and changes its keys${reason}`,
  ignore: !hasChromium || !isLongRun,
  // The driver of the browser keeps some open for the next one.
  sanitizeOps: false,
  sanitizeResources: false,
  fn: (test) =>
    withVisit(async (visit) => {
      await test.step("a new node shows first steps", () => showFirstSteps(visit));
      await test.step("an old value comes back", () => bringBack(visit));
      await test.step("no place has a complaint or a barrier", () => visitPlaces(visit));
      await test.step("an edit overwrites nobody's change", () => editLate(visit));
      await test.step("a lost answer is asked for again", () => loseAnswer(visit));
      await test.step("a write during a read is shown", () => writeMeanwhile(visit));
      await test.step("a deleted key comes back", () => undelete(visit));
      await test.step("a long line can be shown whole", () => showWhole(visit));
      await test.step("a key that ends with a slash is shown", () => showFolderKey(visit));
      await test.step("the keys . and .. are shown", () => showDotKeys(visit));
      await test.step("bytes can be downloaded", () => downloadBytes(visit));
      await test.step(
        "a token with few rights meets no refusal, until it is revoked",
        () => visitWithRights(visit),
      );
    }),
});

function withVisit(run: (visit: Visit) => Promise<void>): Promise<void> {
  return withFolder(async (folder) => {
    await Deno.writeTextFile(`${folder}/tokens`, `page:${token}\n`);
    await using stack = new AsyncDisposableStack();
    const node = await spawnServe(folder, ["--access-token-file", `${folder}/tokens`]);
    stack.defer(async () => {
      await node.stop();
    });
    const page = await stack.use(await launchChromium()).newPage({ reducedMotion: "reduce" });
    page.setDefaultTimeout(answerMsMax);
    await page.addInitScript(patientPage);
    await page.setExtraHTTPHeaders(patience);
    await page.goto(node.url);
    await page.fill("input[name=token]", token);
    await page.keyboard.press("Enter");
    // The disk of the machine may be nearly full.
    await page.locator(".headline h1", { hasText: /Healthy, single node|with warnings/ }).waitFor();
    const errors: string[] = [];
    page.on("pageerror", (error) => void errors.push(String(error)));
    // A browser notes each failed request too. Some steps want one.
    page.on("console", (message) => {
      if (
        !/status of 409|ERR_ABORTED/.test(message.text()) &&
        !message.location().url.includes("/never")
      ) errors.push(message.text());
    });
    const ask = async (key: string, init?: RequestInit) => {
      const headers = { authorization: `Bearer ${token}`, ...patience };
      const response = await fetch(`${node.url}/v1/kv/${key}`, { headers, ...init });
      const text = await response.text();
      equal(response.status, 200, text);
      return text;
    };
    const put: Visit["put"] = async (key, body) => void await ask(key, { method: "PUT", body });
    await run({ page, put, get: ask });
    deepEqual(errors, []);
  });
}

async function showFirstSteps({ page }: Visit): Promise<void> {
  await page.locator(".command", { hasText: "curl -X PUT" }).waitFor();
}

/** Finds a key by its beginning, goes one version back, and makes it the newest one. */
async function bringBack({ page, put, get }: Visit): Promise<void> {
  for (const value of ["moss <b>1</b>", "iris"]) await put("settings/theme", value);
  await page.keyboard.press("Control+k");
  await page.waitForSelector(".palette input:focus");
  await page.keyboard.insertText("settings/th");
  await page.waitForSelector("#found .mono");
  await page.keyboard.press("Enter");
  await page.waitForSelector(".versions li:nth-child(2)");
  match(await page.textContent(".value") ?? "", /iris/);
  await page.click(".versions li:nth-child(2) button");
  await page.waitForSelector(".past-time");
  match(await page.textContent(".value") ?? "", /moss <b>1<\/b>/);
  await page.keyboard.press("r");
  await page.waitForSelector(".toast button");
  equal(await get("settings/theme"), "moss <b>1</b>");
}

async function visitPlaces({ page }: Visit): Promise<void> {
  const { default: axe } = await import("npm:axe-core@4.14.2/axe.min.js", {
    with: { type: "text" },
  });
  const barriers: string[] = [];
  for (const name of placeNames) {
    await page.keyboard.type(`g${name[0]}`);
    await page.waitForSelector(`nav a[href="#/${name}"][aria-current=page]`);
    await page.waitForSelector("main table, main .tree, main .events, main .command, main form");
    await page.keyboard.press("t");
    if (!judgedPlaces.includes(name)) continue;
    await page.evaluate(axe);
    const found = await page.evaluate("axe.run().then(({ violations }) => violations)");
    for (const { id, nodes } of found as { id: string; nodes: { html: string }[] }[]) {
      barriers.push(`${name}: ${id}: ${nodes[0].html.slice(0, 200)}`);
    }
  }
  deepEqual(barriers, []);
}

async function editLate({ page, put, get }: Visit): Promise<void> {
  await put("shared", "first");
  await openKey(page, "shared");
  await shows(page, "first");
  await page.getByRole("button", { name: "Edit" }).click();
  await page.fill(".editor textarea", "mine");
  await put("shared", "theirs");
  await page.waitForSelector(".versions li:nth-child(2)");
  await page.click(".editor button");
  await page.locator(".toast", { hasText: /modified concurrently|shared was saved/ }).waitFor();
  equal(await get("shared"), "theirs");
  equal(await page.inputValue(".editor textarea"), "mine");

  page.once("dialog", (dialog) => void dialog.accept());
  await page.getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Edit" }).click();
  await page.fill(".editor textarea", "ours");
  await page.click(".editor button");
  await shows(page, "ours");
}

async function loseAnswer({ page, put }: Visit): Promise<void> {
  await put("lost", "found");
  // The page also reads when it first learns the newest version.
  let lossCount = 3;
  await page.route(
    /history\/lost\?limit=50/,
    (route) => lossCount-- > 0 ? route.abort("aborted") : route.continue(),
  );
  await openKey(page, "lost");
  await shows(page, "found");
}

/** Holds back the answer with the second version until the page has heard of a third one. */
async function writeMeanwhile({ page, put }: Visit): Promise<void> {
  await put("busy", "first");
  await openKey(page, "busy");
  await shows(page, "first");
  let isHeld = false;
  await page.route(/history\/busy\?limit=50/, async (route) => {
    const response = await route.fetch({ timeout: answerMsMax });
    if (!isHeld && (await response.text()).includes("second")) {
      isHeld = true;
      await put("busy", "third");
      // The first one may have been asked before the write. The page has read the second when it asks again.
      for (let count = 0; count < 3; count++) await page.waitForResponse(/history\/busy\?limit=1&/);
    }
    await route.fulfill({ response });
  });
  await put("busy", "second");
  await shows(page, "third");
  await page.unrouteAll({ behavior: "wait" });
}

async function undelete({ page, put, get }: Visit): Promise<void> {
  await page.evaluate('location.hash = "#/keys/never"');
  await page.getByText("There is no key never").waitFor();
  await put("gone", "back again");
  await openKey(page, "gone");
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await page.waitForSelector(".gone-note");
  await shows(page, "back again");
  await page.getByRole("button", { name: "Undelete" }).click();
  await page.locator(".toast", { hasText: "gone was restored" }).waitFor();
  equal(await get("gone"), "back again");
}

async function showWhole({ page, put }: Visit): Promise<void> {
  await put("long", `${"a".repeat(3_000)} the end`);
  await openKey(page, "long");
  await shows(page, "a…");
  await page.getByRole("button", { name: "Show all" }).click();
  await shows(page, "a the end");
}

async function showFolderKey({ page, put }: Visit): Promise<void> {
  await put("folder/", "the folder's own");
  // Somebody may have typed the address: a time that is none means now.
  await page.evaluate('location.hash = "#/keys/folder/?at=never"');
  await shows(page, "the folder's own");
}

async function showDotKeys({ page }: Visit): Promise<void> {
  const mutations = [".", "..", ".a"].map((key) => ({ op: "set", key, value: `<${key}>` }));
  const written = await fetch(new URL("/v1/txn", page.url()), {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json", ...patience },
    body: JSON.stringify({ mutations }),
  });
  equal(written.status, 200, await written.text());
  for (const key of [".", ".."]) {
    await openKey(page, key);
    await shows(page, `<${key}>`);
  }
}

async function downloadBytes({ page, put }: Visit): Promise<void> {
  const value = Uint8Array.from({ length: 5_000 }, (_, index) => 255 - index % 256);
  await put("bytes", value);
  await openKey(page, "bytes");
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Download" }).click(),
  ]);
  deepEqual(await Deno.readFile(await download.path()), value);
}

async function visitWithRights({ page: first, put }: Visit): Promise<void> {
  const order = async (path: string, method: string, body?: object) => {
    const headers = {
      authorization: `Bearer ${token}`,
      "content-type": "application/json",
      ...patience,
    };
    const url = new URL(`/v1/admin/tokens${path}`, first.url());
    return await (await fetch(url, { method, headers, body: body && JSON.stringify(body) })).json();
  };
  const news = { prefix: "news/", can: "read" };
  const shop = await order("", "POST", {
    name: "shop",
    rights: [{ prefix: "shop/", can: "write" }, news],
  });
  const reader = await order("", "POST", { name: "reader", rights: [news] });
  for (const key of ["shop/a", "news/a", "other/a"]) await put(key, `of ${key}`);

  const page = await first.context().browser()?.newPage({ reducedMotion: "reduce" });
  ok(page !== undefined);
  page.setDefaultTimeout(answerMsMax);
  await page.addInitScript(patientPage);
  await page.setExtraHTTPHeaders(patience);
  const errors: string[] = [];
  page.on("pageerror", (error) => void errors.push(String(error)));
  page.on("response", (answer) => void (answer.status() === 403 && errors.push(answer.url())));
  const logIn = async ({ token }: { token: string }, name: string) => {
    await page.fill("input[name=token]", token);
    await page.keyboard.press("Enter");
    await page.locator(".who", { hasText: name }).waitFor();
  };
  const mayDelete = async (key: string) => {
    await openKey(page, key);
    return await page.getByRole("button", { name: "Delete", exact: true }).isEnabled();
  };
  equal((await page.goto(new URL("/", first.url()).href))?.status(), 401);
  await logIn(shop, "shop");
  await page.getByText("Requests per second").or(page.getByText("First steps")).first().waitFor();
  await page.evaluate('location.hash = "#/cluster/node1"');
  equal(await page.getByRole("button", { name: "Drain" }).isEnabled(), false);
  await page.keyboard.type("gk");
  await page.getByText("Filtered by token permissions").waitFor();
  deepEqual(await page.locator(".tree .name").allTextContents(), ["news/", "shop/"]);
  deepEqual(await page.locator(".rail nav a").count(), 7);
  deepEqual([await mayDelete("shop/a"), await mayDelete("news/a")], [true, false]);
  equal(await page.locator(".read-only").count(), 0);
  await page.evaluate('location.hash = "#/keys/other/a"');
  await page.getByText("The token may not read other/a").waitFor();
  await page.evaluate('location.hash = "#/storage"');
  await page.getByText("This page requires admin permission on all keys").waitFor();
  await page.keyboard.press("Control+k");
  await page.fill(".palette input", "oth");
  await page.getByText("No matches").waitFor();
  await page.fill(".palette input", "sh");
  await page.locator("#found .mono", { hasText: "shop/a" }).click();

  await order(`/${shop.id}`, "DELETE");
  await page.getByText("expired or revoked").waitFor();
  equal(await page.locator(".tree, .value, .who").count(), 0);
  await logIn(reader, "reader");
  await page.getByText("read only").waitFor();
  await page.getByRole("button", { name: "Log out" }).click();
  await page.getByText("Access token required").waitFor();
  deepEqual(
    [await page.evaluate("sessionStorage.length"), await page.context().cookies()],
    [0, []],
  );
  deepEqual(errors, []);
}

async function openKey(page: Page, key: string): Promise<void> {
  await page.evaluate(`location.hash = "#/keys/${key}"`);
  await page.locator(".key-title h1", { hasText: key }).waitFor();
}

function shows(page: Page, text: string): Promise<void> {
  return page.locator(".value", { hasText: text }).waitFor();
}
