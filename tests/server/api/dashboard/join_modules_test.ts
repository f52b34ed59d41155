import { deepEqual, match } from "node:assert/strict";
import { joinModules } from "../../../../server/api/dashboard/join_modules.ts";

Deno.test("joinModules() runs each module once, after its imports, and keeps their names apart", () => {
  const joined = joinModules({
    "app.js": `import { twice } from "./parts/b.js";\nimport {\n  next,\n} from "./core/a.js";
const own = "app";\nfound.push(own, twice(), next());`,
    "core/a.js": "let own = 0;\nexport function next() { return ++own; }",
    "parts/b.js":
      `import { next } from "../core/a.js";\nexport const twice = () => next() + next();`,
  }, "app.js");
  const found: unknown[] = [];
  new Function("found", joined)(found);
  deepEqual(found, ["app", 3, 3]);
});

Deno.test("joinModules() leaves a module without a source to the browser", () => {
  const joined = joinModules({ "parts/a.js": 'import { b } from "../core/b.js";' }, "parts/a.js");
  match(joined, /^import \* as (\S+) from "\.\/core\/b\.js";\n[^]*const \{ b \} = \1;/);
});
