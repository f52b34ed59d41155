/**
 * Checks and packages the Python client, and reports each test in `python/` as a test of its own.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { readdirSync } from "node:fs";
import type { Outcome } from "../../deploy/release/programs.ts";
import { packPython } from "../../deploy/release/python.ts";
import { connect } from "../../client/mod.ts";
import { readChangelog } from "../compat/changelog.ts";
import { unexplainedRemovals } from "../compat/removals.ts";
import { withNode } from "../server/cli/harness.ts";
import { authority, issue, mount } from "../support/certificate_authority.ts";
import { commandFlags } from "../support/command_process.ts";
import { canUse } from "../support/installed_programs.ts";
import { codeOf } from "../support/manual_code.ts";
import { environmentOf, readRunSettings, shellWord } from "../support/run_settings.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import {
  canUsePython,
  installWheel,
  programsIn,
  python,
  root,
  version,
} from "./python_environment.ts";

const needsPython = { ignore: !isLongRun || !await canUsePython("mypy", "ruff", "setuptools") };
const needsTools = {
  ignore: !isLongRun || !canUse("nginx", "openssl") ||
    !await canUsePython("gevent", "pytest", "pydantic", "freezegun", "opentelemetry", "uvicorn"),
};
const testFolder = `${root}tests/client/python`;
const checkout = programsIn(root, { PYTHONPATH: "client/python", PYTHONDONTWRITEBYTECODE: "1" });
const token = "python-token-0123456789abcdefghijklm";

Deno.test("Python: the packages have the version of deno.json, and are reproducible", () =>
  withFolder(async (folder) => {
    const build = async (): Promise<Uint8Array[]> =>
      Object.values(await packPython(checkout, { folder, version })).map((path) =>
        Deno.readFileSync(path)
      );
    deepEqual(await build(), await build());
    await rejects(packPython(checkout, { folder, version: "0.0.1" }), /pyproject.toml has version/);
  }));

Deno.test(
  "Python: setuptools builds the same wheel from the source archive",
  needsPython,
  () =>
    withFolder(async (folder) => {
      const programs = programsIn(folder);
      const { wheel, source } = await packPython(programs, { folder, version });
      await programs.run(["tar", "-xzf", source, "--strip-components=1"]);
      const build = "from setuptools import build_meta; build_meta.build_wheel('dist')";
      await programs.run([python, "-c", build]);
      const rebuilt = wheel.replace(folder, "dist");
      for (const [file, target] of [[wheel, "ours"], [rebuilt, "theirs"]]) {
        await programs.run([python, "-m", "zipfile", "-e", file, target]);
      }
      const generated = ["-x", "RECORD", "-x", "WHEEL", "-x", "top_level.txt", "-I", "^Dynamic: "];
      equal(await programs.run(["diff", "-r", ...generated, "ours", "theirs"]), "");
    }),
);

Deno.test("Python: the changelog names every public name that is gone", needsPython, async () => {
  const current = new Set((await checkout.run([python, `${testFolder}/surface.py`])).split("\n"));
  const recorded = Deno.readTextFileSync(`${root}tests/compat/python_surface.txt`).trim();
  const { changes } = readChangelog();
  deepEqual(unexplainedRemovals(recorded.split("\n"), { current, changes }), []);
});

Deno.test("Python: ruff accepts all code", needsPython, async () => {
  await checkout.run([python, "-m", "ruff", "check"]);
  await checkout.run([python, "-m", "ruff", "format", "--check"]);
});

Deno.test(
  "Python: mypy --strict accepts the client and a program that uses it",
  needsPython,
  async () => {
    const paths = [
      "client/python/ankylo",
      "tests/bench/endurance/soak_program.py",
      ...["shop", "typed_use", "surface"].map((name) => `${testFolder}/${name}.py`),
    ];
    await programsIn(root).run([
      python,
      "-m",
      "mypy",
      "--strict",
      `--config-file=${testFolder}/mypy.ini`,
      ...paths,
    ]);
  },
);

Deno.test(
  "Python: the guide's examples print what they show, and respect another client's lock",
  needsPython,
  () =>
    withNode(async (_run, { url }) => {
      const program = codeOf("python.md", "python").replaceAll("http://127.0.0.1:4512", url);
      const shown = [...program.matchAll(/print\(.* {2}# (.*)/g)].map(([, line]) => line);
      const run = (code: string): Promise<string> =>
        checkout.run(["timeout", "120", python, "-c", code]);
      equal(await run(program), shown.join("\n"));
      await using db = connect(url);
      const rival =
        `import ankylo; print(ankylo.Client("${url}").lock("l").acquire(blocking=False))`;
      equal(await db.lock("l", () => run(rival)), "False");
    }),
);

let suite: Promise<Outcome> | undefined;

/** Runs all Python tests from the installed wheel, in one process and on one node. */
async function runSuite(): Promise<Outcome> {
  let outcome: Outcome | undefined;
  await withNode(async (_run, { url }, folder) => {
    const command = ["timeout", "1200", await installWheel(folder), "-B", "-m", "unittest"];
    mount(`${folder}/tls`, await issue("node", { issuer: await authority("python") }));
    const ankylo = [Deno.execPath(), "run", "-qA", ...commandFlags, `${root}server/main.ts`];
    // The node that a fixture starts needs Deno's cache.
    const inherited = Object.entries(Deno.env.toObject())
      .filter(([name]) => /^(HOME|XDG_CACHE_HOME|TMPDIR|DENO_.*|NPM_CONFIG_.*)$/i.test(name));
    outcome = await programsIn(folder, {
      ...Object.fromEntries(inherited),
      ...environmentOf(readRunSettings(Deno.env)),
      PATH: `${Deno.env.get("PATH")}:/usr/sbin`,
      ANKYLO_COMMAND: ankylo.map(shellWord).join(" "),
      ANKYLO_TEST_CERTIFICATES: `${folder}/tls`,
      ANKYLO_TEST_PYTHON: python,
      ANKYLO_TEST_TOKEN: token,
      ANKYLO_TEST_URL: url,
    })
      .attempt([...command, "discover", "--verbose", "--buffer", "-s", testFolder]);
  }, { accessToken: token, shards: "2" });
  ok(outcome);
  return outcome;
}

Deno.test("Python: the installed wheel passes its tests", needsTools, async () => {
  const { isSuccess, stderr } = await (suite ??= runSuite());
  ok(isSuccess, stderr.replaceAll(/^.* ok\n/gm, ""));
});

for (const file of readdirSync(testFolder).filter((name) => /^test_.*\.py$/.test(name)).sort()) {
  for (
    const [, name] of Deno.readTextFileSync(`${testFolder}/${file}`).matchAll(
      /def (test_\w+)\(self/g,
    )
  ) {
    Deno.test(`Python: ${file} ${name}`, needsTools, async () => {
      const { stderr } = await (suite ??= runSuite());
      match(new RegExp(`${name} \\(.*`).exec(stderr)?.[0] ?? "not run", /^\w+ \S+ \.\.\. ok$/);
    });
  }
}
