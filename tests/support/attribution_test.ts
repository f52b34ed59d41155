import { deepEqual, equal, match, ok } from "node:assert/strict";

const files: Record<string, string> = {
  "suite.js": `export function suite(name) { Deno.test({ name, fn() { throw new Error(); } }); }`,
  "broken.js": `throw new Error("thrown on load");`,
  "own.js": `import { suite } from "./suite.js";
    Deno.test("plain", () => { throw new Error(); });
    suite("shared");
    Deno.test("outer", (t) => t.step("inner", () => { throw new Error(); }));
    Deno.test("leaky", { sanitizeResources: true }, () => void Deno.openSync("own.js"));
    Deno.test(function passing(t) { if (t.name !== "passing") throw new Error(t.name); });
    Deno.test.ignore("skipped", () => { throw new Error(); });`,
  "part.js": `import { importTests } from "${import.meta.resolve("./attribution.ts")}";
    for (const path of ["broken.js", "own.js"]) {
      await importTests(import.meta.resolve("./" + path), path);
    }`,
};

/** Runs the files in one isolate, expects a failure, and returns the report. */
async function report(...flags: string[]): Promise<string> {
  const cwd = Deno.makeTempDirSync();
  try {
    for (const name in files) Deno.writeTextFileSync(`${cwd}/${name}`, files[name]);
    const { code, stdout } = await new Deno.Command(Deno.execPath(), {
      args: ["test", "-A", "--no-check", "--no-config", "--parallel", ...flags, "part.js"],
      env: { NO_COLOR: "1", DENO_JOBS: "2" },
      cwd,
    }).output();
    equal(code, 1);
    return new TextDecoder().decode(stdout);
  } finally {
    Deno.removeSync(cwd, { recursive: true });
  }
}

Deno.test("importTests() names a test's own file in its result line and in the summary", async () => {
  const output = await report();
  const expected = [
    ["the file loads [broken.js]", "./broken.js:1"],
    ["plain [own.js]", "./own.js:2"],
    ["shared [own.js]", "./own.js:3"],
    ["outer [own.js] ... inner", "./own.js:4"],
    ["leaky [own.js]", "./own.js:5"],
  ];
  for (const [name] of expected) ok(output.includes(`${name} ... FAILED`), output);
  const summary = output.split(" FAILURES ")[1].matchAll(/^(.*) => (.*):\d+$/gm);
  deepEqual([...summary].map((line) => line.slice(1)), expected);
  match(output, /thrown on load/);
  match(output, /1 passed \| 5 failed \(1 step\) \| 1 ignored/);
});

Deno.test("importTests() keeps --filter working, which cannot hide a load failure", async () => {
  const output = await report("--filter", "/^passing/");
  match(output, /Cannot load broken\.js/);
  match(output, /1 passed \| 1 failed \| 6 filtered out/);
});
