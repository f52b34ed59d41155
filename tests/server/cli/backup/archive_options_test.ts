import { equal, match } from "node:assert/strict";
import { Command } from "commander";
import {
  type ArchiveOptions,
  openArchive,
  withArchive,
} from "../../../../server/cli/backup/archive_options.ts";
import { fakeIo, withStub } from "../harness.ts";

/** Returns the URL of the archive that a command line opens. */
async function opened(args: readonly string[]): Promise<string> {
  const command = withArchive(new Command("x")).exitOverride();
  await command.parseAsync([...args], { from: "user" });
  return (await openArchive(fakeIo().io, command.opts<ArchiveOptions>())).target;
}

Deno.test("openArchive() asks the cluster for its archive if no URL is given", async () => {
  equal(await opened(["--from", "file:///a"]), "file:///a");
  const targets = ["file:///b"];
  const answer = () =>
    Response.json({
      archives: targets.map((target) => ({
        target,
        // As on a node without `--archive`.
        url: null,
        past: "p-00000001",
        waiting: null,
        rpoMs: 0,
      })),
    });
  await withStub(answer, async (run, sent) => {
    // The stand-in tells its URL to verbs only.
    const { stderr } = await run(["restore-point", "delete", "a"]);
    equal(stderr, "");
    const url = `http://${sent[0].headers.get("host")}`;
    equal(await opened(["--url", url]), "file:///b");
    targets.push("file:///c");
    const message = await opened(["--url", url]).catch((error: Error) => error.message);
    match(message, /use --target with file:\/\/\/b or file:\/\/\/c$/);
    equal(await opened(["--url", url, "--target", "file:///c"]), "file:///c");
  });
});

Deno.test("openArchive() takes endpoint and region from the cluster, not from the shell", async () => {
  const { io } = fakeIo({
    environment: {
      AWS_ACCESS_KEY_ID: "a",
      AWS_SECRET_ACCESS_KEY: "b",
      AWS_REGION: "other",
      AWS_ENDPOINT_URL: "http://other.invalid",
    },
  });
  for (
    const url of [
      "s3://b/p?region=r",
      "s3://b/p?endpoint=http://s.invalid/v1&region=r&addressing=virtual",
    ]
  ) {
    const archives = [{ target: "s3://b/p", url, past: "p-00000001", waiting: null, rpoMs: 0 }];
    await withStub(() => Response.json({ archives }), async (run, sent) => {
      await run(["restore-point", "delete", "a"]);
      const args = ["--url", `http://${sent[0].headers.get("host")}`, "--target", url];
      const command = withArchive(new Command("x")).parse(args, { from: "user" });
      equal((await openArchive(io, command.opts<ArchiveOptions>())).url, url);
    });
  }
});
