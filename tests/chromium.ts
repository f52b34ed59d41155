/**
 * Chromium for tests: that of `CHROMIUM`, or one on the `PATH`.
 *
 * @module
 */
import type { Browser } from "npm:playwright-core@1.64.1";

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

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}
