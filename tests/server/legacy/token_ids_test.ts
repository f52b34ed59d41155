import { equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { withFolder } from "../../support/temporary_folder.ts";
import { withNode } from "../cli/harness.ts";

const secret = "first-line-of-it\r\nsecond\r\n";
const utf16 = Buffer.from(`\ufeff${secret}`, "utf16le");

/** The IDs are those that release 0.6.0 gives the token. */
const cases: readonly (readonly [title: string, id: string, current: Buffer, previous?: Buffer])[] =
  [
    ["in UTF-16", "file-1b34b50f300a", utf16],
    ["with CRLF between its lines", "file-73c80cfbf37f", Buffer.from(secret)],
    [
      "in UTF-16 that is being rotated",
      "file-1b34b50f300a",
      Buffer.from("the new cluster secret"),
      utf16,
    ],
  ];

for (const [title, id, current, previous = ""] of cases) {
  Deno.test(`an unnamed token keeps its ID with a cluster secret ${title}`, () =>
    withFolder(async (folder) => {
      const flags = {
        accessTokenFile: `${folder}/tokens`,
        clusterSecretFile: `${folder}/current`,
        previousClusterSecretFile: `${folder}/previous`,
      };
      await Deno.writeTextFile(flags.accessTokenFile, "unnamed");
      await Deno.writeFile(flags.clusterSecretFile, current);
      await Deno.writeFile(flags.previousClusterSecretFile, Buffer.from(previous));
      await withNode(async (run) => {
        const { stdout } = await run(["token", "whoami", "--token", "unnamed", "-o", "json"]);
        equal(JSON.parse(stdout).id, id);
      }, flags);
    }));
}
