import { ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { shortForm } from "./short_form.ts";

const path = "docs/reference/interactions.md";

Deno.test("conformance: the manual shows the short form of the table", async () => {
  const page = await Deno.readTextFile(new URL(`../../${path}`, import.meta.url));
  const lines = /^\| Event .*\n(?:\|.*\n)+/m.exec(page)?.[0].trim().split("\n") ?? [];
  const shown = lines.toSpliced(1, 1).map((line) =>
    line.split("|").slice(1, -1).map((cell) => cell.trim())
  );
  const rows = shortForm();
  const markdown = rows.toSpliced(1, 0, rows[0].map(() => "-"))
    .map((cells) => `| ${cells.join(" | ")} |`).join("\n");
  ok(isDeepStrictEqual(shown, rows), `Put this into ${path}, and run deno fmt:\n\n${markdown}\n`);
});
