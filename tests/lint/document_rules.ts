/**
 * The rules for what documents say: links resolve, and what is named exists.
 *
 * @module
 */
import { resolvePath } from "./layers.ts";
import { codePaths, documentPaths, lineAt, type Tree } from "./tree.ts";

/** Finds links of Markdown files to files or headings that are not there. */
export function brokenLinks(tree: Tree): string[] {
  const found: string[] = [];
  for (const path of documentPaths(tree)) {
    const text = withoutCode(tree.get(path) ?? "");
    for (const match of text.matchAll(/\]\(([^)\s]+)\)/g)) {
      const [file = "", anchor] = match[1].split("#");
      if (/^[a-z]+:/.test(file)) continue;
      const target = file === "" ? path : resolvePath(path, file).replace(/\/$/, "");
      const where = `${path}:${lineAt(text, match.index)}`;
      if (!exists(tree, target)) found.push(`${where}: a link leads nowhere: ${match[1]}`);
      else if (anchor !== undefined && !headings(tree.get(target) ?? "").includes(anchor)) {
        found.push(`${where}: there is no heading ${anchor} in ${target}`);
      }
    }
  }
  return found;
}

/** Finds paths of source files in backticks that are not there. */
export function missingFiles(tree: Tree): string[] {
  const found: string[] = [];
  for (const path of documentPaths(tree)) {
    const text = tree.get(path) ?? "";
    for (const match of text.matchAll(/`((?:[\w.-]+\/)+[\w.-]+\.(?:tsx?|md|json|txt))`/g)) {
      const name = match[1];
      if (exists(tree, name) || exists(tree, resolvePath(path, name))) continue;
      if (isBelowRoom(tree, path, name)) continue;
      found.push(`${path}:${lineAt(text, match.index)}: there is no file ${name}`);
    }
  }
  return found;
}

/** Finds `deno task` names that deno.json does not have. */
export function missingTasks(tree: Tree): string[] {
  const settings: unknown = JSON.parse(tree.get("deno.json") ?? "{}");
  const tasks = Object.keys((settings as { tasks?: Record<string, unknown> }).tasks ?? {});
  const found: string[] = [];
  for (const path of [...documentPaths(tree), ...codePaths(tree), ".ci/run"]) {
    if (path.startsWith("tests/lint/")) continue;
    const text = tree.get(path) ?? "";
    for (const match of text.matchAll(/(?:deno(?:@[\d.]+)?) task ([a-z][\w:-]*)/g)) {
      if (tasks.includes(match[1])) continue;
      found.push(`${path}:${lineAt(text, match.index)}: there is no task ${match[1]}`);
    }
  }
  return found;
}

/** Finds `ankylo` verbs in the documents' code that the command line does not have. */
export function missingVerbs(tree: Tree, verbs: ReadonlySet<string>): string[] {
  const found: string[] = [];
  for (const path of documentPaths(tree)) {
    const text = tree.get(path) ?? "";
    for (const match of text.matchAll(/(?:^|`|task )\s*ankylo ([a-z][a-z-]*)/gm)) {
      if (verbs.has(match[1]) || match[1] === "help") continue;
      found.push(`${path}:${lineAt(text, match.index)}: there is no verb ${match[1]}`);
    }
  }
  return found;
}

function exists(tree: Tree, path: string): boolean {
  if (tree.has(path) || path === "" || path === ".") return true;
  return [...tree.keys()].some((other) => other.startsWith(`${path}/`));
}

/** A room's own document may leave the room out of a path. */
function isBelowRoom(tree: Tree, document: string, name: string): boolean {
  const room = document.split("/", 1)[0];
  return document.includes("/") && exists(tree, `${room}/${name}`);
}

function headings(text: string): string[] {
  return [...text.matchAll(/^#+ (.+)$/gm)].map(([, heading]) =>
    heading.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "").trim().replace(/\s/g, "-")
  );
}

/** Blanks code, where brackets are no links; lines stay where they are. */
function withoutCode(text: string): string {
  const blank = (code: string): string => code.replace(/[^\n]/g, " ");
  return text.replace(/^```[\s\S]*?^```/gm, blank).replace(/`[^`\n]*`/g, blank);
}
