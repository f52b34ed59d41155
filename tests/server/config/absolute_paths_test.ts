import { deepEqual, equal } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { withAbsolutePaths } from "../../../server/config/absolute_paths.ts";
import { readConfig } from "../../../server/config/config.ts";
import { configFields } from "../../../server/config/fields.ts";
import { isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { launcherFlags } from "../../support/command_process.ts";

Deno.test("withAbsolutePaths() resolves every file and directory, and the default", () => {
  const files = configFields.filter(({ shape }) => shape === "FILE").map(({ name }) => name);
  const flags = Object.fromEntries(files.map((name) => [name, `./${name}`]));
  const config = withAbsolutePaths(
    readConfig({ flags: { ...flags, etcdListen: "127.0.0.1:2379" } }),
  );
  for (const name of files) equal(config.text(name), `${Deno.cwd()}/${name}`);
  deepEqual([config.text("dataDir"), config.source("dataDir")], [`${Deno.cwd()}/data`, "default"]);
  equal(config.workingDirectory, Deno.cwd());
});

Deno.test("withAbsolutePaths() changes the meaning of no setting", () => {
  const flags = { archiveKeyFile: "none", follow: "file:archive", dataDir: "link/../data" };
  const config = withAbsolutePaths(readConfig({ flags }));
  deepEqual(Object.keys(flags).map((name) => config.text(name)), [
    "none",
    "file:archive",
    `${Deno.cwd()}/link/../data`,
  ]);
});

Deno.test("an embedded node keeps its files when the program changes its directory", {
  ignore: !isSweep,
}, async () => {
  await withFolder(async (folder) => {
    // The working directory belongs to the process, so this cannot run beside other tests.
    const program = fileURLToPath(new URL("changing_directory.ts", import.meta.url));
    const { code, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", launcherFlags, "-A", "--no-check", program],
      cwd: folder,
    }).output();
    equal(code, 0, new TextDecoder().decode(stderr));
    deepEqual([...Deno.readDirSync(`${folder}/other`)], []);
  });
});
