/**
 * Chromium for tests: that of `CHROMIUM`, or one on the `PATH`.
 *
 * @module
 */
import type { Browser, Page } from "npm:playwright-core@1.64.1";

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
  const { chromium } = await import("npm:playwright-core@1.64.1");
  return await chromium.launch({ executablePath, args: flags });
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
