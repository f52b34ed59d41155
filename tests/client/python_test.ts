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

const needsPython = { ignore: !isLongRun || !await canUsePython("mypy", "ruff") };
const needsTools = {
  ignore: !isLongRun || !canUse("nginx", "openssl") ||
    !await canUsePython("gevent", "pytest", "pydantic", "freezegun", "opentelemetry", "uvicorn"),
};
const testFolder = `${root}tests/client/python`;
const checkout = programsIn(root, { PYTHONPATH: "client/python", PYTHONDONTWRITEBYTECODE: "1" });
const token = "python-token-0123456789abcdefghijklm";

Deno.test(
  "Python: the packages are reproducible, and have all modules, the license and the version of deno.json",
  needsPython,
  () =>
    withFolder(async (folder) => {
      const read = (paths: object): Uint8Array[] =>
        Object.values(paths).map((path) => Deno.readFileSync(path));
      const paths = await packPython(checkout, { folder, version });
      const elsewhere = programsIn(folder, { TZ: "Asia/Tokyo" });
      deepEqual(read(paths), read(await packPython(elsewhere, { folder: `${folder}/2`, version })));
      await checkout.run([python, "-m", "zipfile", "-e", paths.wheel, folder]);
      const compare = ["diff", "-r", "-x", "__pycache__"];
      await checkout.run([...compare, "client/python/ankylo", `${folder}/ankylo`]);
      const license = `${folder}/ankylo-${version}.dist-info/licenses/LICENSE`;
      await checkout.run([...compare, "LICENSE", license]);
    }),
);

Deno.test("Python: packaging names a wrong version, and missing tools", () =>
  withFolder(async (folder) => {
    await rejects(packPython(checkout, { folder, version: "0.0.1" }), /pyproject.toml has version/);
    const lacking = programsIn(root, { PYTHON: `${folder}/missing` });
    await rejects(packPython(lacking, { folder, version }), /build or flit_core.*set PYTHON/);
  }));

Deno.test(
  "Python: only a transport needs httpx",
  needsPython,
  () =>
    withNode(async (_run, { url }, folder) => {
      const installed = await installWheel(folder);
      const run = (code: string): Promise<string> =>
        programsIn(folder).run([installed, "-c", `import ankylo.asyncio, ankylo.testing\n${code}`]);
      const both = `ankylo.Client("${url}").set("k", 7)
import asyncio
print(asyncio.run(ankylo.asyncio.Client("${url}").get("k")))`;
      equal(await run(both), "7");
      await rejects(run(`ankylo.Client("${url}", transport=1)`), /InvalidError.*ankylo\[httpx\]/);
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
    const command = [
      "timeout",
      "1200",
      await installWheel(folder, "httpx"),
      "-B",
      "-m",
      "unittest",
    ];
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
