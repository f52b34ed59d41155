/**
 * Runs the commands of the README and the introductory pages in a copy of the checkout, with free ports
 * and a temporary home directory. It needs curl, and npm with the `deno` package cached or reachable.
 *
 * @module
 */
import { equal, ok, rejects, throws } from "node:assert/strict";
import { cpSync } from "node:fs";
import { freePorts } from "../support/free_ports.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { runExamples, type ShellExample, shellExamples } from "./shell_examples.ts";

const root = new URL("../../", import.meta.url).pathname;
const sourceFolders = ["client", "consensus", "deploy", "server", "sharding", "storage"];
const defaultPort = 4_512;

/** Runs a page. `adapt` supplies what its prose asks the reader to do. */
async function follow(
  path: string,
  home: string,
  adapt: (examples: ShellExample[]) => ShellExample[] = (examples) => examples,
): Promise<void> {
  const ports = freePorts(22);
  const page = Deno.readTextFileSync(root + path)
    .replace(/\b45[123][23]\b/g, (port) => String(ports[Number(port) - defaultPort]))
    .replaceAll("$HOME", home);
  const examples = shellExamples(page);
  ok(examples.some(({ output }) => output !== undefined), `${path} shows output`);
  // npm may need the user's proxy, but requests to the nodes must bypass it.
  const noProxy = ["127.0.0.1", Deno.env.get("no_proxy"), Deno.env.get("NO_PROXY")].filter(Boolean)
    .join();
  await runExamples(adapt(examples), {
    cwd: `${home}/checkout`,
    env: {
      ANKYLO_LISTEN: `127.0.0.1:${ports[0]}`,
      ANKYLO_URL: `http://127.0.0.1:${ports[0]}`,
      TMPDIR: home,
      CURL_HOME: home,
      no_proxy: noProxy,
      NO_PROXY: noProxy,
      npm_config_prefer_offline: "true",
      npm_config_audit: "false",
      npm_config_update_notifier: "false",
    },
  });
}

/** Starts a node as if in another terminal, and waits until it is ready. */
function inBackground(command: string): ShellExample {
  const wait = "until curl -fs $ANKYLO_URL/readyz; do kill -0 $!; sleep 0.1; done";
  return { commands: `{ ${command}\n} >&2 &\n${wait}` };
}

Deno.test("the manual's commands work when pasted in order", { ignore: !isLongRun }, async (t) => {
  const home = Deno.makeTempDirSync({ prefix: "ankylo_manual_" });
  try {
    // Hides the user's own curl configuration.
    Deno.writeTextFileSync(`${home}/.curlrc`, "");
    for (
      const name of [
        ...sourceFolders,
        "deno.json",
        "deno.lock",
        "package.json",
        "mod.ts",
        "LICENSE",
      ]
    ) {
      cpSync(root + name, `${home}/checkout/${name}`, { recursive: true });
    }
    await t.step("README.md", () =>
      follow("README.md", home, ([first, ...rest]) => {
        // The test command is the only one skipped: it would run this suite again.
        const [start, ...skipped] = first.commands.trim().split("\n");
        equal(skipped.join("\n").replace(/ +#.*/, ""), start.replace(/start +#.*/, "test"));
        return [inBackground(start), ...rest];
      }));
    await t.step({
      name: "docs/getting-started.md",
      ignore: !isSweep,
      fn: () => follow("docs/getting-started.md", home),
    });
    // These use the command that the tutorial has installed.
    const setup = [
      { commands: `PATH="${home}/.local/bin:$PATH"; cd "$(mktemp -d)"` },
      inBackground("ankylo serve"),
    ];
    for (const path of ["docs/data-model.md", "docs/reference/data-model.md", "docs/queries.md"]) {
      await t.step({
        name: path,
        ignore: !isSweep,
        fn: () => follow(path, home, (examples) => [...setup, ...examples]),
      });
    }
  } finally {
    Deno.removeSync(home, { recursive: true });
  }
});

Deno.test("shell examples fail on a failed command, wrong output or an untested block", async () => {
  const run = (commands: string, output: string): Promise<void> =>
    runExamples(shellExamples(["```sh", commands, "```\n\n```text", output, "```\n"].join("\n")));
  await run("sleep 600 & echo a; echo 1", "...\n1");
  await rejects(run("echo a; echo 21", "...\n1"), /but the page shows/);
  await rejects(run("false | cat; echo 1", "1"), /Exit status 1/);
  throws(() => shellExamples("```\nankylo help\n```\n"), /neither commands nor output/);
});
