/**
 * Chromium for tests: that of `CHROMIUM`, or one on the `PATH`.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import type { Browser, Page } from "npm:playwright-core@1.66.1";

const names = ["chromium", "chromium-browser", "google-chrome"];
const folders = (Deno.env.get("PATH") ?? "").split(":");
const executablePath = [
  Deno.env.get("CHROMIUM") ?? "",
  ...folders.flatMap((folder) => names.map((name) => `${folder}/${name}`)),
].find((path) => path !== "" && isFile(path));

/** Chromium looks for its makers' hosts otherwise. */
const flags = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];

export const hasChromium = executablePath !== undefined;

export async function launchChromium(): Promise<Browser> {
  const { chromium } = await import("npm:playwright-core@1.66.1");
  return await chromium.launch({ executablePath, args: flags });
}

/**
 * Checks accessibility and width on a narrow dark screen and on a wide light one.
 *
 * Set `ANKYLO_SCREENSHOTS` to a folder to save a screenshot of each.
 */
export async function inspect(page: Page, name: string): Promise<void> {
  if (!await page.evaluate("'axe' in window")) {
    const axe = await import("npm:axe-core@4.14.2/axe.min.js", { with: { type: "text" } });
    await page.evaluate(axe.default);
  }
  const folder = Deno.env.get("ANKYLO_SCREENSHOTS");
  const found: string[] = [];
  for (const [width, colorScheme] of [[390, "dark"], [1_280, "light"]] as const) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    if (folder) await page.screenshot({ path: `${folder}/${name}_${colorScheme}.png` });
    found.push(...await barriers(page, `${name} at ${width}`));
  }
  deepEqual(found, []);
}

/** Returns the findings of axe-core, which the page must have loaded, and any horizontal overflow. */
export async function barriers(page: Page, where: string): Promise<string[]> {
  const found: { id: string; nodes: { html: string }[] }[] = await page.evaluate(
    "axe.run().then(({ violations }) => violations)",
  );
  const isTooWide = await page.evaluate("document.documentElement.scrollWidth > innerWidth");
  return [
    ...found.map(({ id, nodes }) => `${id}: ${nodes[0].html.slice(0, 200)}`),
    ...(isTooWide ? ["too wide"] : []),
  ]
    .map((text) => `${where}: ${text}`);
}

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}
