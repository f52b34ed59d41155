import { deepEqual, equal, match, ok } from "node:assert/strict";
import { statfsSync } from "node:fs";
import { ServerProcess } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { get, put, Writers } from "./writers.ts";

/** Mounts a file system in memory, or changes the size of one. @returns False if that is not allowed. */
function mount(path: string, options: string): boolean {
  const args = ["-t", "tmpfs", "-o", options, "none", path];
  return new Deno.Command("mount", { args, stderr: "null" }).outputSync().success;
}

/** Unmounts a file system, and removes its folder. */
function unmount(path: string): void {
  new Deno.Command("umount", { args: ["-l", path] }).outputSync();
  Deno.removeSync(path);
}

/** Mounting takes root. */
function canMount(): boolean {
  const path = Deno.makeTempDirSync({ prefix: "ankylo_full_" });
  const isMounted = mount(path, "size=1m");
  if (isMounted) unmount(path);
  else Deno.removeSync(path);
  return isMounted;
}

/** Sends a write until it is done: a merge that runs may still take the room for it. */
async function untilDone(write: () => Promise<number>): Promise<void> {
  for (let attempt = 0; await write() !== 200; attempt++) {
    ok(attempt < 1_000, "writes go on once there is room");
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Writes a key, as soon as that is possible. */
async function whenWritten(server: ServerProcess, key: string): Promise<void> {
  await untilDone(() => put(server, key, "1"));
  equal(await get(server, key), "1");
}

Deno.test({
  name: "a full disk refuses writes with 507, answers reads, and goes on when freed",
  ignore: !canMount(),
  fn: async () => {
    const path = Deno.makeTempDirSync({ prefix: "ankylo_full_" });
    ok(mount(path, "size=110m"));
    let server: ServerProcess | undefined;
    try {
      const options = {
        dataDirectory: `${path}/data`,
        arguments: [
          ...["--memtable-size", "4MiB", "--log-segment-size", "32MiB"],
          ...["--log-size-max", "32MiB", "--retention", "0s"],
        ],
      };
      server = await ServerProcess.start(options);
      const writers = new Writers();
      for (let round = 0; !writers.statuses.has(507); round++) {
        ok(round < 400, "the disk is full at some point");
        const running = writers.run(server, { round, writerCount: 8, valueSizeBytes: 100_000 });
        await writers.until(50);
        writers.end();
        await running;
      }
      // On a busy machine a deadline may pass: 504.
      deepEqual([...writers.statuses].filter((status) => status !== 504).sort(), [200, 507]);
      await writers.check(server);
      // Room for a segment of the log, and not for a merge of all tables.
      ok(mount(path, "remount,size=145m"));
      await whenWritten(server, "freed");
      await writers.check(server);
      await server.kill();
      server = await ServerProcess.start(options);
      await writers.check(server);
      equal(await server.stop(), 0);
    } finally {
      await server?.kill();
      unmount(path);
    }
  },
});

// Guarantee: DUR-4
Deno.test({
  name: "a full disk says how much is wanted, and gets room from deletes and VACUUM",
  ignore: !canMount(),
  fn: async () => {
    const path = Deno.makeTempDirSync({ prefix: "ankylo_full_" });
    ok(mount(path, "size=110m"));
    let server: ServerProcess | undefined;
    try {
      server = await ServerProcess.start({
        dataDirectory: `${path}/data`,
        arguments: ["--memtable-size", "4MiB", "--log-segment-size", "32MiB", "--retention", "0s"],
      });
      const { url } = server;
      const body = crypto.getRandomValues(new Uint8Array(65_536));
      // A merge may fill the disk for a moment, and give the room back.
      let warning: string | undefined;
      for (let count = 0; warning === undefined; count++) {
        ok(count < 4_000, "the disk is full at some point");
        const response = await fetch(`${url}/v1/kv/many/${count}`, { method: "PUT", body });
        const { detail } = await response.json();
        if (response.status !== 507) continue;
        equal(response.headers.get("retry-after"), "10");
        match(detail, /\d+ bytes are needed/);
        ({ warning } = await (await fetch(`${url}/readyz`)).json());
      }
      match(warning, /\d+ bytes are needed/);
      await untilDone(async () => {
        const deleted = await fetch(`${url}/v1/kv?prefix=many/`, { method: "DELETE" });
        await deleted.body?.cancel();
        return deleted.status;
      });
      await (await fetch(`${url}/v1/admin/vacuum`, { method: "POST" })).body?.cancel();
      await whenWritten(server, "freed");
      equal(await server.stop(), 0);
    } finally {
      await server?.kill();
      unmount(path);
    }
  },
});

// Guarantee: DUR-4
Deno.test({
  name:
    "a full disk with shards and data threads keeps headroom, and takes deletes and a restart without it",
  ignore: !isSweep || !canMount(),
  fn: async () => {
    const path = Deno.makeTempDirSync({ prefix: "ankylo_full_" });
    ok(mount(path, "size=260m"));
    let server: ServerProcess | undefined;
    const call = async (method: string, route: string, body?: object) => {
      const headers = { "content-type": "application/json" };
      const response = await fetch(`${server?.url}/v1/${route}`, {
        method,
        headers,
        body: JSON.stringify(body),
      });
      await response.body?.cancel();
      return response.status;
    };
    const freeBytes = () => statfsSync(path).bavail * statfsSync(path).bsize;
    try {
      const options = {
        dataDirectory: `${path}/data`,
        arguments: [
          "--shards",
          "4",
          "--data-threads",
          "2",
          "--memtable-size",
          "4MiB",
          "--log-segment-size",
          "32MiB",
        ],
      };
      server = await ServerProcess.start(options);
      for (let count = 0, refusedCount = 0; refusedCount < 20; count++) {
        ok(count < 4_000, "the disk is full at some point");
        refusedCount = await put(server, `k${count}`, "x".repeat(200_000)) === 507
          ? refusedCount + 1
          : 0;
      }
      ok(freeBytes() > 8_000_000, `${freeBytes()} bytes are left`);
      // Another program takes the headroom.
      await server.kill();
      Deno.writeFileSync(`${path}/other`, new Uint8Array(freeBytes() - 150_000));
      server = await ServerProcess.start(options);
      await call("POST", "admin/vacuum", {});
      const keys = Array.from({ length: 16 }, (_, at) => `k${at}`);
      for (const key of keys.slice(8)) await untilDone(() => call("DELETE", `kv/${key}`));
      const mutations = keys.slice(0, 8).map((key) => ({ op: "delete", key }));
      await untilDone(() => call("POST", "txn", { mutations }));
      await server.kill();
      server = await ServerProcess.start(options);
      await untilDone(() => call("GET", "kv?keys_only=true"));
      for (const key of keys) equal(await call("GET", `kv/${key}`), 404);
      equal(await call("GET", "kv/k16"), 200);
    } finally {
      await server?.kill();
      unmount(path);
    }
  },
});

Deno.test({
  name: "a disk smaller than the log's size limit keeps accepting overwrites",
  ignore: !isSweep || !canMount(),
  fn: async () => {
    const path = Deno.makeTempDirSync({ prefix: "ankylo_full_" });
    await using stack = new AsyncDisposableStack();
    ok(mount(path, "size=120m"));
    stack.defer(() => unmount(path));
    const server = await ServerProcess.start({
      dataDirectory: `${path}/data`,
      arguments: ["--log-segment-size", "32MiB", "--retention", "0s"],
    });
    stack.defer(async () => void await server.kill());
    const valueOf = (count: number) => String(count).padEnd(500_000, "x");
    for (let count = 1; count <= 300; count++) {
      await untilDone(() => put(server, "a", valueOf(count)));
    }
    ok(await get(server, "a") === valueOf(300));
  },
});
