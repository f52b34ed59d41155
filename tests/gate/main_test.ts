/**
 * Runs the gate on a tiny project.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { cpSync } from "node:fs";
import { dirname } from "node:path";
import { isSweep } from "../support/share.ts";
import { runProcess } from "./processes.ts";
import { addingCommand } from "./regressions.ts";

const copied = [
  "tests/gate",
  "tests/support",
  "tests/lint",
  "tests/runner/part_1.ts",
  "storage/env",
];
const files = {
  "deno.json": JSON.stringify({
    exclude: ["tests/support/", "tests/lint/", "storage/env/"],
    fmt: { include: ["mod.ts"] },
    lint: { include: ["mod.ts"] },
    lock: false,
    tasks: {
      "ok": "deno run -A tests/gate/main.ts",
      "long": "deno run -A tests/gate/long.ts",
      "test": "deno test -A --no-check tests/runner/part_1.ts",
      "sim": "sh sim.sh",
      "check:dashboard": "true",
    },
  }),
  "sim.sh": 'echo "niceness $(nice)"; echo 2 simulated runs in 3 CPU seconds; exit ${SIM_CODE:-0}',
  "deno.lock": '{ "version": "5" }',
  "mod.ts": "/**\n * ```ts\n * void one;\n * ```\n */\nexport const one = 1;\n",
  ...Object.fromEntries(
    ["consensus", "sharding", "server", "client"].map((name) => [`${name}/.keep`, ""]),
  ),
  // The leak check instruments the server, which this project does not have.
  "tests/support/leak_check.ts": "export {};",
  "tests/gate/regressions.txt": "\uFEFF# Saved on Windows\r\n\r\n",
  "tests/gate/durations.tsv": "file\ntests/b_test.ts\t9\t9\t9\n",
  "tests/a_test.ts": 'Deno.test("quick", () => {});',
  "tests/b_test.ts": `import { withShare } from "./support/share.ts";
    Deno.test(${JSON.stringify(`--it's "$HOME" & <b>!`)}, withShare(1, (share) => {
      for (const n of share.of([1, 2, 3, 4, 5, 6, 7])) if (n === 4) throw new Error("four");
    }));`,
};

Deno.test("the gate", { ignore: !isSweep }, async (t) => {
  const cwd = Deno.makeTempDirSync();
  using _ = { [Symbol.dispose]: () => Deno.removeSync(cwd, { recursive: true }) };
  const filter = (path: string) => !path.endsWith("_test.ts");
  for (const path of copied) cpSync(path, `${cwd}/${path}`, { recursive: true, filter });
  for (const [path, text] of Object.entries(files)) {
    Deno.mkdirSync(dirname(`${cwd}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${cwd}/${path}`, text);
  }
  const run = async (line: string, mustSucceed: boolean) => {
    const { succeeded, output } = await runProcess(["sh", "-c", line], { cwd });
    equal(succeeded, mustSucceed, output.replaceAll("\n", "\n  "));
    return output;
  };

  await t.step("runs each file once, whatever the environment selects", async () => {
    const output = await run("ANKYLO_TEST_TIER=whole ANKYLO_TEST_CASE=4 deno task ok", true);
    equal(output.match(/\[tests\/\w+/g)?.join(), "[tests/a_test,[tests/b_test");
    match(output, /niceness 19.* \d+% in cluster and switchover simulations \(3 CPU seconds\)/s);
  });

  await t.step("fails if a seed fails", async () => {
    const output = await run("SIM_CODE=1 deno task ok --wait-for deno.json", false);
    match(output, /gate: FAILED simulations/);
    match(output, /gate: ok wait for programs.*gate: ok long suite/s);
  });

  await t.step("runs a failed case once it is added to the list", async () => {
    const output = await run("deno task long --tier whole", false);
    const replay = /^FAILED\. Again: (.* --case 4 .*)$/m.exec(output)?.[1];
    ok(replay, output);
    await run(addingCommand(replay), true);
    match(await run("deno task ok", false), /Case 4 failed.*FAILED regressions.*ok long suite/s);
  });

  await t.step("rejects a listed test that no longer exists", async () => {
    match(await run("deno task long b_test --filter renamed", false), /No test matches/);
    match(await run("deno task long c_test", false), /No test file matches/);
  });

  await t.step("runs no test after a failed static check", async () => {
    const output = await run("echo 'export  {}' >> mod.ts; deno task ok", false);
    match(output, /gate: FAILED format/);
    doesNotMatch(output, /suite/);
  });
});
