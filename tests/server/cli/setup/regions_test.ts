/**
 * Pastes the commands of `docs/reference/regions.md` on loopback, and then kills the first region.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { runExamples, shellExamples } from "../../../deploy/shell_examples.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { canPaste, withCommands } from "./pasted_commands.ts";

const page = Deno.readTextFileSync(
  new URL("../../../../docs/reference/regions.md", import.meta.url),
);

/** What happens after the examples of a section, or before the last one if that is the takeover. */
const sections = {
  "Stretched cluster": { loss: "ankylo put key kept", survivor: "stretched", isManual: false },
  Standby: {
    loss: ". east/client.env; ankylo put key kept; ankylo archive check",
    survivor: "west",
    isManual: true,
  },
  Links: { loss: "ankylo put key kept; ankylo link wait west", survivor: "west", isManual: false },
};

for (const [title, { loss, survivor, isManual }] of Object.entries(sections)) {
  Deno.test(`the manual's commands survive a lost region: ${title}`, {
    ignore: !canPaste || !(isManual ? isSweep : isLongRun),
  }, () =>
    withFolder(async (folder) => {
      const [port] = freePorts(6);
      const text = page.split("\n## ").find((section) => section.startsWith(`${title}\n`)) ?? "";
      const [setup, next, ...rest] = shellExamples(
        text.replaceAll("s3://bucket", folder).replaceAll(
          /db\.(\w+)\.example(:4512)?/g,
          (_, region) => `127.0.0.1:${port + 2 * ["east", "west", "north"].indexOf(region)}`,
        ),
      );
      equal(rest.length, 0);
      const pasted = [...setup.commands.matchAll(/--dir (\w+)/g)]
        .map(([, directory]) => ({ commands: `eval "$(grep '^    ' ${directory}/README.txt)"` }));
      const kill = { commands: `${loss}\nkill -KILL $(jobs -p | head -n 1)` };
      await runExamples([
        setup,
        ...pasted,
        ...isManual ? [kill, next] : [next, kill],
        { commands: `. ${survivor}/client.env; ankylo put other 1 > /dev/null` },
        { commands: "ankylo get key", output: "kept" },
      ], { cwd: folder, env: withCommands(folder, {}) });
    }));
}
