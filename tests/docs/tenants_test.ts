import { equal } from "node:assert/strict";
import { rootToken } from "../conformance/caller.ts";
import { Nodes } from "../conformance/nodes.ts";
import { runExamples, shellExamples } from "../deploy/shell_examples.ts";
import { canPaste, withCommands } from "../server/cli/setup/pasted_commands.ts";
import { isSweep } from "../support/share.ts";

Deno.test(
  "the walk-through of tenants works as pasted",
  { ignore: !isSweep || !canPaste },
  async () => {
    const page = Deno.readTextFileSync(new URL("../../docs/reference/tenants.md", import.meta.url));
    const examples = shellExamples(page.split(/^## /m)[1]);
    equal(examples.length, 3);
    await using nodes = new Nodes();
    const { root } = await nodes.start();
    const folder = nodes.newPath();
    Deno.mkdirSync(folder);
    const env = { ...withCommands(folder, {}), ANKYLO_URL: root.url, ANKYLO_TOKEN: rootToken };
    await runExamples(examples, { env });
  },
);
