/**
 * What a node must do on every system. The workflow for macOS and Windows runs this file, so it uses no shell.
 *
 * @module
 */
import { doesNotMatch, equal } from "node:assert/strict";
import { join } from "node:path";
import { runCommand } from "../support/command_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";

Deno.test("a node restores from a directory archive, and survives a kill", () =>
  withFolder(async (folder) => {
    const options = {
      dataDirectory: join(folder, "data é"),
      arguments: ["--archive", join(folder, "an archive")],
      denoFlags: ["-A"],
    };
    let server = await ServerProcess.start(options);
    const run = (...args: string[]) => runCommand(...args, "--url", server.url);
    try {
      await run("put", "a", "kept");
      await run("backup", "full");
      await run("restore-point", "create", "before");
      await run("del", "a");
      await run("restore", "--to", "before", "--prefix", "a", "--yes");
      await server.kill();
      server = await ServerProcess.start(options);
      equal((await run("get", "a")).trim(), "kept");
      doesNotMatch(server.output, /data_folder_readable/);
      await server.kill();
      await runCommand("check", "--data-dir", options.dataDirectory);
    } finally {
      await server.kill();
    }
  }));
