import { equal, ok } from "node:assert/strict";
import { runCommand } from "../support/command_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { get, put } from "./writers.ts";
import { isSweep } from "../support/share.ts";

interface Written {
  readonly key: string;
  readonly value: string;
}

/** Puts values one after the other until the server is gone, or enough were written. */
async function write(
  server: ServerProcess,
  written: Written[],
  options: { readonly round: string; readonly countMax?: number },
): Promise<void> {
  const { round, countMax = Infinity } = options;
  try {
    for (let count = 0; count < countMax; count++) {
      const [key, value] = [`${round}/${count}`, `${round} ${count}`];
      equal(await put(server, key, value), 200);
      written.push({ key, value });
    }
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
}

/** Names the present moment, once the archive has a full backup and all up to now. */
async function nameMoment(server: ServerProcess, name: string): Promise<void> {
  for (;;) {
    const url = `${server.url}/v1/admin/restore-points?name=${name}`;
    const response = await fetch(url, { method: "POST", headers: { "ankylo-timeout": "1m" } });
    const text = await response.text();
    if (response.status === 200) return;
    ok([404, 409, 422, 503].includes(response.status), `${response.status} ${text}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

Deno.test(
  "a node that is lost with its disk comes back out of its archive",
  { ignore: !isSweep },
  async () => {
    const base = Deno.makeTempDirSync({ prefix: "ankylo_archive_" });
    const archive = `file://${base}/archive`;
    const start = (name: string, ...more: string[]) =>
      ServerProcess.start({
        dataDirectory: base,
        arguments: ["--data-dir", `${base}/${name}`, ...more],
      });
    let server = await start("first", "--archive", archive, "--archive-every", "100ms");
    try {
      const before: Written[] = [];
      await write(server, before, { round: "before", countMax: 200 });
      await nameMoment(server, "named");
      const later: Written[] = [];
      const writing = write(server, later, { round: "later" });
      while (later.length < 100) await new Promise((resolve) => setTimeout(resolve, 1));
      const archivedCount = later.length;
      await nameMoment(server, "later");
      await server.kill();
      await writing;
      Deno.removeSync(`${base}/first`, { recursive: true });

      await runCommand(
        "restore",
        "--from",
        archive,
        "--to",
        "latest",
        "--data-dir",
        `${base}/second`,
      );
      server = await start("second");
      for (const { key, value } of before) equal(await get(server, key), value);
      // All up to the newest moment in the archive, and nothing behind it.
      let end = 0;
      while (end < later.length && await get(server, later[end].key) === later[end].value) end++;
      for (const { key } of later.slice(end)) equal(await get(server, key), undefined, key);
      ok(end >= archivedCount, `${end} came back, and ${archivedCount} were archived`);

      await server.kill();
      await runCommand(
        "restore",
        "--from",
        archive,
        "--to",
        "named",
        "--data-dir",
        `${base}/third`,
      );
      server = await start("third");
      for (const { key, value } of before) equal(await get(server, key), value);
      for (const { key } of later) equal(await get(server, key), undefined, key);
    } finally {
      await server.kill();
      Deno.removeSync(base, { recursive: true });
    }
  },
);
