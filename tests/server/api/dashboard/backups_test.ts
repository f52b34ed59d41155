/**
 * The Backups and Overview pages in Chromium, compared with the CLI, while an archive is sound or damaged.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import type { Browser, Page } from "npm:playwright-core@1.66.1";
import { openStore } from "../../../../server/object_stores/open_store.ts";
import type { ObjectStore } from "../../../../storage/mod.ts";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { hasChromium, inspect, launchChromium } from "../../../support/chromium.ts";
import { exportCredentials } from "../../../support/s3_policies.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { cli, type RunVerb, withNode } from "../../cli/harness.ts";
import { environment, grantsOf, MockBucket } from "../../object_stores/mock_bucket.ts";

/** A node with an archive, and a browser. */
interface Site {
  readonly page: Page;
  readonly url: string;
  readonly run: RunVerb;
  readonly store: ObjectStore;
  readonly folder: string;
  /** Only with S3. */
  readonly bucket?: MockBucket;
}

/** Records each headline that the page ever shows, and disables the request timeouts. */
const pageSetup = `
  AbortSignal.timeout = () => new AbortController().signal;
  window.headlines = new Set();
  new MutationObserver(() => headlines.add(document.querySelector("h1")?.textContent ?? ""))
    .observe(document, { subtree: true, childList: true, characterData: true });`;

const titles: Readonly<Record<string, RegExp>> = {
  restorable: /recovery covers the last/,
  threatened: /recovery is at risk/,
};

const states: Readonly<Record<string, (site: Site, restart: Restart) => Promise<void>>> = {
  "a sound archive": soundArchive,
  "all backups deleted": backupsDeleted,
  "a recent log file deleted": recentLogDeleted,
  "a gap in the log": gapInLog,
  "corrupt backups": corruptBackups,
  "a failed test restore": failedDrill,
};

/** Sets what runs after the node has been restarted. */
type Restart = (after: (site: Site) => Promise<void>) => void;

for (const kind of ["directory", "S3"] as const) {
  Deno.test({
    name: `dashboard: Backups agrees with the CLI (${kind})`,
    ignore: !hasChromium || !(kind === "S3" ? isSweep : isLongRun),
    sanitizeOps: false,
    sanitizeResources: false,
    async fn(test) {
      await using browser = await launchChromium();
      for (const [name, check] of Object.entries(states)) {
        const ignore = !isSweep && check !== backupsDeleted;
        await test.step({ name, ignore, fn: () => withSite(browser, { kind }, check) });
      }
    },
  });
}

Deno.test({
  name: "dashboard: Backups and Overview show the archiver's jobs",
  ignore: !hasChromium || !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using browser = await launchChromium();
    await test.step("a running backup", () =>
      withSite(browser, { kind: "directory", flags: { backupIoMax: "16KiB" } }, runningBackup));
    await test.step("a store that refuses uploads is reported once", () =>
      withSite(browser, { kind: "S3" }, storeRefuses));
  },
});

async function soundArchive(site: Site): Promise<void> {
  const { page, url, run } = site;
  await open(site, "backups");
  await agree(site, "restorable");
  await restoreAsOffered(site);
  await page.getByLabel("Recovery target time").press("Home");
  const [{ from }] = (await statusOf(run)).window.spans;
  await restoreAsOffered(site, from);

  // The first response is lost after the backup has ended, so the page sends its request again.
  const jobs = async (): Promise<{ state: string }[]> =>
    (await (await fetch(`${url}/v1/admin/jobs`)).json()).jobs;
  const before = (await jobs()).length;
  await page.route("**/v1/admin/backups?type=full*", async (route) => {
    await route.fetch();
    await untilHolds(async () => equal((await jobs())[0].state, "done"));
    await route.abort();
  }, { times: 1 });
  await page.getByRole("button", { name: "Take a full backup" }).dblclick({ delay: 75 });
  await page.getByText("Full backup: done").waitFor();
  equal((await jobs()).length, before + 1);
  if (isSweep) await inspect(page, "backups_sound");
  await page.setViewportSize({ width: 390, height: 900 });
  await page.locator("td[data-title=Verified]").first().waitFor();
}

async function backupsDeleted(site: Site): Promise<void> {
  const { page, run, store } = site;
  for (const name of await namesOf(store, /\/backup\//)) await store.delete(name);
  await open(site, "overview");
  await page.locator(".questions a", { hasText: "Backup" }).getByText("At risk").waitFor();
  doesNotMatch(await page.innerText("h1"), /Healthy/);
  await open(site, "backups");
  await agree(site, "threatened");
  equal((await run(["archive", "check", "--strict"])).exitCode, 1);
  if (isSweep) await inspect(page, "backups_deleted");
}

async function recentLogDeleted(site: Site): Promise<void> {
  await site.store.delete((await namesOf(site.store, /\/log\//)).slice(-1)[0]);
  await open(site, "backups");
  await agree(site, "threatened");
  await site.page.getByLabel("Gaps").getByText("cannot be restored").waitFor();
  await restoreAsOffered(site, (await listingOf(site.run)).to);
  if (isSweep) await inspect(site.page, "backups_ended");
}

async function gapInLog(site: Site): Promise<void> {
  const { page, run, store } = site;
  const [lost] = (await namesOf(store, /\/log\//)).slice(-2);
  await succeed(run, "backup full", "put k 6", "archive check");
  await store.delete(lost);
  await open(site, "backups");
  await agree(site, "threatened");
  const { from, gaps: [gap, ...others] } = await listingOf(run);
  deepEqual(others, []);
  await page.getByLabel("Gaps").getByText("cannot be restored").waitFor();
  await restoreAsOffered(site);

  const slider = page.getByLabel("Recovery target time");
  const middle = (Date.parse(gap.from) + Date.parse(gap.to)) / 2;
  // The timeline grows meanwhile.
  await untilHolds(async () => {
    const [start, end] = [from, (await statusOf(run)).window.spans[1].to].map(Date.parse);
    await slider.fill(String(Math.round(100_000 * (middle - start) / (end - start))));
    match(await page.innerText("main"), /This time lies in a gap/);
  });
  await restoreAsOffered(site, gap.from);
  if (isSweep) await inspect(page, "backups_gap");
  await slider.press("ArrowRight");
  await restoreAsOffered(site, gap.to);
}

async function corruptBackups(site: Site): Promise<void> {
  const { page, run } = site;
  await corruptTables(site);
  equal((await run(["backup", "verify"])).exitCode, 1);
  await open(site, "backups");
  await agree(site, "threatened");
  const flaws = (await listingOf(run)).backups.flatMap(({ flaw }) => flaw ?? []);
  ok(flaws.length > 0);
  for (const flaw of flaws) {
    await page.locator("td[data-title=Verified]", { hasText: flaw }).first().waitFor();
  }
  equal(await page.locator(".command").count(), 0);
  if (isSweep) await inspect(page, "backups_corrupt");
}

async function failedDrill(site: Site, restart: Restart): Promise<void> {
  const { page, run } = site;
  await succeed(run, "backup drill");
  await open(site, "backups");
  await page.getByText("The last test restore passed").waitFor();
  await corruptTables(site);
  await page.getByRole("button", { name: "Run a test restore" }).click();
  await page.getByText("Test restore: failed").waitFor();
  equal((await statusOf(run)).lastDrill?.passed, false);
  await page.locator(".headline").getByText("The last test restore failed").waitFor();
  if (isSweep) await inspect(page, "backups_drill");
  await open(site, "activity");
  await page.locator(".job", { hasText: "Test restore" }).first().getByText(/^failed/).waitFor();
  restart(async (site) => {
    await open(site, "backups");
    await agree(site, "threatened");
    match(await site.page.innerText(".headline"), /The last test restore failed/);
  });
}

async function storeRefuses(site: Site): Promise<void> {
  const { page, run, bucket } = site;
  const grants = grantsOf("Writer");
  bucket?.policies.set("Writer", grants.filter(([action]) => action !== "s3:PutObject"));
  await succeed(run, "put k 6");
  await open(site, "backups");
  await page.getByRole("button", { name: "Take a full backup" }).click();
  await page.getByText(/Full backup: failed.*AccessDenied/).waitFor();
  await page.locator("h1", { hasText: "Archiving is stalled" }).waitFor();
  await restoreAsOffered(site);
  await inspect(page, "backups_stalled");
  await open(site, "overview");
  await page.locator(".todo summary", { hasText: "The full backup" }).waitFor();
  await page.locator(".events").getByText("Archive late").waitFor();
  await inspect(page, "overview_archive_failure");
  equal((await page.innerText("main")).split("AccessDenied").length - 1, 1);
  bucket?.policies.set("Writer", grants);
}

/** The backup is started elsewhere, and its I/O limit keeps it running. */
async function runningBackup(site: Site): Promise<void> {
  const { page, run, url } = site;
  const value = crypto.getRandomValues(new Uint8Array(65_536)).toBase64();
  for (let count = 0; count < 40; count++) await run(["put", `large/${count}`, value]);
  await (await fetch(`${url}/v1/admin/backups?type=full`, { method: "POST" })).bytes();
  await open(site, "backups");
  await page.getByText(/Full backup: (running for|.* left)/).waitFor();
  equal((await statusOf(run)).job?.type, "full");
  ok(await page.getByRole("button", { name: "Take a full backup" }).isDisabled());
  await inspect(page, "backups_running");
}

/** Starts a node whose archive has two full backups and then three log segments. */
function withSite(
  browser: Browser,
  { kind, flags }: { readonly kind: "directory" | "S3"; readonly flags?: object },
  check: (site: Site, restart: Restart) => Promise<void>,
): Promise<void> {
  return withFolder(async (folder) => {
    await using bucket = kind === "S3" ? new MockBucket() : undefined;
    using _credentials = exportCredentials(environment);
    const archive = bucket?.url("Writer") ?? `file://${folder}/archive`;
    await using page = await browser.newPage({ reducedMotion: "reduce" });
    page.setDefaultTimeout(60_000);
    const errors: Error[] = [];
    page.on("pageerror", (error) => void errors.push(error));
    await page.addInitScript(pageSetup);
    const steps = [async (site: Site): Promise<void> => {
      await succeed(site.run, "put k 1", "backup full", "put k 2", "backup full", "backup verify");
      for (const value of [3, 4, 5]) await succeed(site.run, `put k ${value}`, "archive check");
      await check(site, (after) => steps.push(after));
    }];
    for (const step of steps) {
      await withNode((run, { url }) => {
        const { store } = openStore(archive, { environment: (name) => environment[name] });
        return step({ page, url, run, store, folder, bucket }).catch(async (cause) => {
          throw new Error(`The page shows: ${await page.innerText("body")}`, { cause });
        });
      }, { archive, dataDir: `${folder}/data`, ...flags });
    }
    deepEqual(errors, []);
  });
}

async function open({ page, url }: Site, place: string): Promise<void> {
  await page.goto("about:blank");
  await page.goto(`${url}/#/${place}`);
}

/** Waits until the page shows the CLI's verdict and threats. A damaged archive must never have been called sound. */
async function agree({ page, run }: Site, state: keyof typeof titles): Promise<void> {
  await page.locator("h1", { hasText: titles[state] }).waitFor();
  await untilHolds(async () => {
    const { window } = await statusOf(run);
    equal(window.state, state);
    const text = (await page.innerText("main")).toLowerCase();
    for (const threat of window.threats) {
      ok(text.includes(threat.toLowerCase().replaceAll("`", "")), threat);
    }
    if (state !== "restorable") doesNotMatch(text, /all writes are archived/);
  });
  const headlines = await page.evaluate<string[]>("[...headlines]");
  equal(headlines.some((one) => titles.restorable.test(one)), state === "restorable");
}

/** Runs the command that the page offers, once it restores to `time`. */
async function restoreAsOffered({ page, folder }: Site, time = ""): Promise<void> {
  const command = await page.locator(".command code", { hasText: `--to ${time}` }).innerText();
  const words = command.replace("./restored", "DIRECTORY").split(" ").slice(1).map((word) =>
    word === "DIRECTORY" ? `${folder}/${crypto.randomUUID()}` : word.replace(/^'(.*)'$/, "$1")
  );
  const { exitCode, stderr } = await cli(words, { environment });
  equal(exitCode, 0, `${command}: ${stderr}`);
}

async function corruptTables({ store }: Site): Promise<void> {
  for (const name of await namesOf(store, /\/backup\/.*sst$/)) {
    const bytes = await store.get(name);
    ok(bytes);
    await store.put(name, bytes.map((byte) => byte ^ 1));
  }
}

async function namesOf(store: ObjectStore, pattern: RegExp): Promise<string[]> {
  const names = (await store.list("")).map(({ name }) => name).filter((name) => pattern.test(name));
  ok(names.length > 0);
  return names.sort();
}

async function succeed(run: RunVerb, ...lines: readonly string[]): Promise<void> {
  for (const line of lines) {
    const { exitCode, stderr } = await run(line.split(" "));
    equal(exitCode, 0, `${line}: ${stderr}`);
  }
}

interface Span {
  readonly from: string;
  readonly to: string;
}

async function statusOf(run: RunVerb): Promise<{
  window: { state: string; spans: Span[]; threats: string[] };
  lastDrill: { passed: boolean } | null;
  job: { type: string } | null;
}> {
  return JSON.parse((await run(["archive", "status", "-o", "json"])).stdout).archives[0];
}

async function listingOf(
  run: RunVerb,
): Promise<Span & { gaps: Span[]; backups: { flaw: string | null }[] }> {
  return JSON.parse((await run(["backup", "list", "-o", "json"])).stdout);
}
