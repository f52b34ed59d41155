/**
 * Loads an installed package from CommonJS.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { sh } from "../../support/programs.ts";

/** Checks that `require` and `import` give the same exports, in a project that has `ankylo-client`. */
export async function useCommonJs(cwd: string): Promise<void> {
  const program = `import { createRequire } from "node:module";
    const require = createRequire(import.meta.url);
    const entries = {};
    for (const name of ["mod", "keyv", "memory", "testing", "unstorage"]) {
      const specifier = ("ankylo-client/" + name).replace("/mod", "");
      const [required, imported] = [require(specifier), await import(specifier)];
      entries[name] = Object.keys(required).filter((key) => required[key] === imported[key]).sort();
    }
    console.log(JSON.stringify(entries));`;
  Deno.writeTextFileSync(`${cwd}/both.mjs`, program);
  const entries = Object.entries(JSON.parse(await sh("node both.mjs", { cwd })));
  equal(entries.length, 5);
  for (const [name, exported] of entries) {
    deepEqual(exported, Object.keys(await import(`../../../client/${name}.ts`)).sort(), name);
  }
}

/** Runs Jest without a configuration, below a project that has `ankylo`. */
export async function useJest(project: string): Promise<void> {
  const cwd = `${project}/jest`;
  Deno.mkdirSync(cwd);
  Deno.writeTextFileSync(`${cwd}/package.json`, "{}");
  Deno.copyFileSync(new URL("jest_program.js", import.meta.url), `${cwd}/client.test.js`);
  const report = await sh("npx -y --prefer-offline jest@30.5.2 --json", { cwd });
  equal(JSON.parse(report).numPassedTests, 2);
}
