import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import manifest from "../../package.json" with { type: "json" };
import { findProgram, sh } from "../support/programs.ts";

const root = new URL("../../", import.meta.url);

Deno.test("actionlint accepts the workflows", { ignore: !findProgram("actionlint") }, async () => {
  // The verdict must not depend on which optional linters are installed.
  equal(await sh("actionlint -shellcheck= -pyflakes= .github/workflows/*.yml", { cwd: root }), "");
});

Deno.test("the release workflow waits for the gate, and builds with the package's Deno", () => {
  const workflow = Deno.readTextFileSync(new URL(".github/workflows/release.yml", root));
  match(workflow, /publish:\s+needs: gate$/m);
  match(workflow, /id-token: write/);
  doesNotMatch(workflow, /secrets\./, "trusted publishing needs no stored token");
  ok(workflow.includes(`deno@${manifest.optionalDependencies.deno} task release`));
});

Deno.test("the workflows pin every action to a commit, and run the package's Deno", () => {
  for (const { name } of Deno.readDirSync(new URL(".github/workflows/", root))) {
    const workflow = Deno.readTextFileSync(new URL(`.github/workflows/${name}`, root));
    for (const [, action] of workflow.matchAll(/uses: (\S+)/g)) {
      match(action, /^\.\/|@[0-9a-f]{40}$/);
    }
    for (const [, version] of workflow.matchAll(/deno@(\S+)/g)) {
      equal(version, manifest.optionalDependencies.deno);
    }
  }
});
