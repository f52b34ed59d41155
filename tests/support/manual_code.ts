/**
 * Extracts programs from the manual.
 *
 * @module
 */
import { ok } from "node:assert/strict";

/** Returns the code blocks of a page under `docs/` as one program. @param fence Selects them, as in `js ignore`. */
export function codeOf(page: string, fence: string): string {
  const text = Deno.readTextFileSync(new URL(`../../docs/${page}`, import.meta.url));
  const blocks = [...text.matchAll(/^```(.+)\n([\s\S]*?)^```/gm)].filter(([, own]) =>
    own === fence
  );
  ok(blocks.length > 0, `${page} has no ${fence} block`);
  return blocks.map(([, , code]) => code).join("\n");
}

/** Returns the program of the client's guide, which its reference continues. */
export function clientExamples(): string {
  return ["clients.md", "reference/client.md"].map((page) => codeOf(page, "js ignore")).join("\n");
}

/** Returns the module of the recipes, which the job recipes continue. */
export function recipesCode(): string {
  return ["recipes.md", "examples/jobs.md"].map((page) => codeOf(page, "ts ignore")).join("\n");
}

/** Returns the output that a program shows in the comment after each `console.log`. */
export function shownOutputOf(program: string): string {
  const lines = [...program.matchAll(/console\.log\(.*; \/\/ (.*)/g)];
  ok(lines.length > 0, "the program shows no output");
  return lines.map(([, line]) => `${line}\n`).join("");
}
