/**
 * Tests the counting of `.ci/run`, with a gate that only prints.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { fileURLToPath } from "node:url";

const script = fileURLToPath(new URL("../../.ci/run", import.meta.url));

/** Runs the script with an `npx` that prints a text and ends with a code. */
function count(printed: string, exitCode: number): { lines: string[]; code: number } {
  const folder = Deno.makeTempDirSync();
  try {
    Deno.writeTextFileSync(`${folder}/printed`, printed);
    Deno.writeTextFileSync(
      `${folder}/npx`,
      `#!/bin/sh\ncat "${folder}/printed"\nexit ${exitCode}\n`,
      { mode: 0o755 },
    );
    const { code, stdout } = new Deno.Command("bash", {
      args: [script, "--no-install"],
      env: { PATH: `${folder}:${Deno.env.get("PATH")}` },
    }).outputSync();
    const lines = new TextDecoder().decode(stdout).trimEnd().split("\n");
    return { lines, code };
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

const cases = [
  {
    name: "adds up the tests of all runs",
    printed: "ok | 3 passed (5 steps) | 0 failed (1s)\nok | 4 passed | 0 failed | 2 ignored (2s)\n",
    exitCode: 0,
    want: { closing: "7 passed, 0 failed", code: 0 },
  },
  {
    name: "sees through colours",
    printed: "\x1b[0m\x1b[32mok\x1b[0m | 3 passed | 0 failed \x1b[0m(1s)\x1b[0m\n",
    exitCode: 0,
    want: { closing: "3 passed, 0 failed", code: 0 },
  },
  {
    name: "counts failed tests and each failed step",
    printed: "FAILED | 8 passed | 2 failed (2 steps) (1s)\n" +
      "gate: ok lint (1 s)\ngate: FAILED types (1 s)\ngate: FAILED tests (1 s)\n",
    exitCode: 1,
    want: { closing: "8 passed, 4 failed", code: 1 },
  },
  {
    name: "counts a gate that said nothing of its failure",
    printed: "ok | 3 passed | 0 failed (1s)\n",
    exitCode: 1,
    want: { closing: "3 passed, 1 failed", code: 1 },
  },
  {
    name: "counts a gate that was stopped",
    printed: "ok | 3 passed | 0 failed (1s)\n",
    exitCode: 124,
    want: { closing: "3 passed, 1 failed", code: 1 },
  },
  {
    name: "fails where no test ran",
    printed: "gate: ok lint (1 s)\n",
    exitCode: 0,
    want: { closing: "0 passed, 1 failed", code: 1 },
  },
  {
    name: "takes no line for a summary that only speaks of one",
    printed: "it said ok | 9 passed | 0 failed\nok | 1 passed | 0 failed (1s)\n",
    exitCode: 0,
    want: { closing: "1 passed, 0 failed", code: 0 },
  },
];

for (const { name, printed, exitCode, want } of cases) {
  Deno.test(`.ci/run ${name}`, () => {
    const { lines, code } = count(printed, exitCode);
    equal(lines.at(-1), want.closing);
    equal(code, want.code);
  });
}

Deno.test(".ci/run names the failed tests again at its end", () => {
  const failure = ["a storm ... FAILED (7s)", "error: Error: Case 25 failed"];
  const printed = [...failure, "a calm ... ok (1ms)", "gate: FAILED long tests (9 s)", ""];
  const { lines } = count(printed.join("\n"), 1);
  deepEqual(lines.slice(-3), [...failure, "0 passed, 1 failed"]);
});

Deno.test(".ci/run repeats the details of an error, and no planned crash of a worker", () => {
  const error = ["error: AssertionError: Values differ", "[ 'no heading' ]"];
  const report = [" ERRORS ", ...error, "", "    at inspect (a.ts:1:1)", " FAILURES ", "a page"];
  const crash = 'error: Uncaught (in worker "reader") Error: planned';
  const { lines } = count([...report, crash, "gate: FAILED tests (9 s)", ""].join("\n"), 1);
  deepEqual(lines.slice(-4), ["gate: FAILED tests (9 s)", ...error, "0 passed, 1 failed"]);
});
