/**
 * Runs the commands of the README and the introductory pages as a new user, on free ports. It needs curl, npm and
 * the package registry.
 *
 * @module
 */
import { equal, ok, rejects, throws } from "node:assert/strict";
import { freePorts } from "../support/free_ports.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { createNewUser } from "./new_user.ts";
import {
  runExamples,
  type ShellExample,
  shellExamples,
  type ShellOptions,
} from "./shell_examples.ts";

const root = new URL("../../", import.meta.url);
const defaultPort = 4_512;

/** Runs a page. `adapt` supplies what its prose asks the reader to do. */
async function follow(
  path: string,
  user: ShellOptions,
  adapt: (examples: ShellExample[]) => ShellExample[] = (examples) => examples,
): Promise<void> {
  const ports = freePorts(22);
  const page = Deno.readTextFileSync(new URL(path, root))
    .replace(/\b45[123][23]\b/g, (port) => String(ports[Number(port) - defaultPort]));
  const examples = shellExamples(page);
  ok(examples.some(({ output }) => output !== undefined), `${path} shows output`);
  const address = `127.0.0.1:${ports[0]}`;
  const env = { ...user.env, ANKYLO_LISTEN: address, ANKYLO_URL: `http://${address}` };
  await runExamples(adapt(examples), { ...user, env });
}

/** Starts a node as if in another terminal, and waits until it is ready. */
function inBackground(command: string): ShellExample {
  const wait = "until curl -fs $ANKYLO_URL/readyz; do kill -0 $!; sleep 0.1; done";
  return { commands: `{ ${command}\n} >&2 &\n${wait}` };
}

Deno.test("the README's commands work for a new user", { ignore: !isLongRun }, async () => {
  using user = createNewUser();
  await follow("README.md", user, ([first, ...rest]) => {
    // The test command is the only one skipped: it would run this suite again.
    const [start, ...skipped] = first.commands.trim().split("\n");
    equal(skipped.join("\n").replace(/ +#.*/, ""), start.replace(/start +#.*/, "test"));
    return [inBackground(start), ...rest];
  });
});

Deno.test("Getting started works for a new user", { ignore: !isLongRun }, async (t) => {
  using user = createNewUser();
  await follow("docs/getting-started.md", user);
  // These use the command that the tutorial has installed.
  const setup = [
    { commands: 'PATH="$HOME/.local/bin:$PATH"; cd "$(mktemp -d)"' },
    inBackground("ankylo serve"),
  ];
  for (const path of ["docs/data-model.md", "docs/reference/data-model.md", "docs/queries.md"]) {
    await t.step({
      name: path,
      ignore: !isSweep,
      fn: () => follow(path, user, (examples) => [...setup, ...examples]),
    });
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
