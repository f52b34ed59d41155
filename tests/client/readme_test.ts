/**
 * Runs the examples of the client's README as one program, types included, over `memory()`.
 *
 * @module
 */
import { ok } from "node:assert/strict";

const root = new URL("../../", import.meta.url);

Deno.test("the examples of the README run, and their types fit", async () => {
  const text = await Deno.readTextFile(new URL("client/README.md", root));
  const blocks = [...text.matchAll(/^```ts ignore\n([\s\S]*?)^```/gm)].map(([, code]) => code)
    .filter((code) => !/new Keyv|openServer/.test(code));
  ok(blocks.length >= 5, `${blocks.length} examples`);
  const program = blocks.join("\n")
    .replace('import { connect, keys } from "./client/mod.ts";', "")
    .replace('connect("http://127.0.0.1:4512")', 'connect("http://test", { fetch: memory() })')
    .replace('connect("http://127.0.0.1:4512", {', 'connect("http://test", { fetch: memory(),');
  const folder = await Deno.makeTempDir();
  try {
    const path = `${folder}/examples.ts`;
    const imports = `import { AnkyloError, connect, keys } from "${root}client/mod.ts";\n` +
      `import { memory } from "${root}client/memory.ts";\n` +
      "const shown: string[] = [];\nconst show = (...words: string[]) => shown.push(...words);\n";
    const end =
      '\nif (!shown.includes("Grace") || !isAllowed || !wasThere || isNew) throw shown;\n' +
      "if (ada?.role !== 'reader' || hits + page.length + userCount !== 7) throw shown;\n";
    await Deno.writeTextFile(path, imports + program + end);
    const config = new URL("deno.json", root).pathname;
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "--check", "--no-prompt", "--config", config, path],
    }).output();
    ok(success, new TextDecoder().decode(stderr));
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
