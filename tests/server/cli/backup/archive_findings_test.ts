import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cli, withNode, withStub } from "../harness.ts";

function filesIn(directory: string): string[] {
  return [...Deno.readDirSync(directory)].flatMap(({ name, isDirectory }) =>
    isDirectory ? filesIn(`${directory}/${name}`) : `${directory}/${name}`
  );
}

Deno.test("what a command finds in the archive is in the status when it returns", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_findings_" });
  const from = `file://${folder}/archive`;
  try {
    await withNode(async (run, { url }) => {
      const isFailing = async (): Promise<boolean> => {
        const { problems } = await (await fetch(`${url}/v1/overview`)).json();
        return problems.some(({ job }: { job?: string }) => job === "recovery_window");
      };
      // The second backup does not join the first one, which has no table.
      for (const words of ["put k 1", "backup full", "put k 2", "backup full", "backup verify"]) {
        equal((await run(words.split(" "))).exitCode, 0, words);
      }
      const tables = filesIn(`${folder}/archive`).filter((path) => /backup\/.*sst$/.test(path));
      ok(tables.length > 0);
      const flip = (): void => {
        for (const path of tables) {
          Deno.writeFileSync(
            path,
            Deno.readFileSync(path).map((byte) => byte ^ 1),
          );
        }
      };
      equal(await isFailing(), false);

      flip();
      equal((await run(["backup", "verify"])).exitCode, 1);
      equal(await isFailing(), true);
      match((await run(["archive", "status"])).stdout, /recovery window +│ threatened/);
      match((await cli(["backup", "list", "--from", from])).stdout, /it is corrupt/);
      const { jobs } = await (await fetch(`${url}/v1/admin/jobs`)).json();
      deepEqual([jobs[0].state, /checksum/.test(jobs[0].reason)], ["done", true]);
      flip();
      equal((await run(["backup", "verify"])).exitCode, 0);
      equal(await isFailing(), false);

      flip();
      await cli(["restore", "--from", from, "--to", "latest", "--data-dir", `${folder}/restored`]);
      equal(await isFailing(), true);
    }, { archive: from });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a command prints why its job waits", async () => {
  const states = [{ state: "running" }, { state: "running", waiting: "StorageFull" }];
  const answer = () =>
    Response.json({ id: "a-1", state: "failed", reason: "stopped", ...states.shift() });
  await withStub(answer, async (run) => {
    match((await run(["backup", "full"])).stderr, /^waiting: StorageFull\n/);
  });
});
