// Run by install_test.ts on Node.js, in a project that has installed the package.
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

const { startTestServer } = await import(process.env.TESTING_MODULE);
const role = process.argv[2];

if (role) {
  const { url, directory } = await startTestServer();
  process.stdout.write(JSON.stringify({ url, directory }), () => {
    if (role === "killed") process.kill(-process.pid, "SIGKILL");
  });
} else {
  const warnings = [];
  process.on("warning", (warning) => warnings.push(warning));
  process.env.ANKYLO_CONFIG = "/missing/production.json";
  const server = await startTestServer({ client: { timeout: "2m" }, timeout: "5m" });
  const { db } = server;
  await db.createIndex({ prefix: "user/", fields: ["email"], unique: true });
  const from = await db.set("user/1", { email: "a" });
  await rejects(db.set("user/2", { email: "a" }), { code: "not_unique" });
  const { signal } = new AbortController();
  const twelve = (call) => Array.from({ length: 12 }, call);
  const workers = twelve(() => db.queue("jobs").work(() => {}, { signal }));
  const changes = twelve(async () => {
    for await (const { key } of db.watch({ prefix: "user/" }, { from, signal })) return key;
  });
  await Promise.all(twelve(() => db.set("user/3", { email: "b" }, { signal })));
  deepEqual(await Promise.all(changes), twelve(() => "user/3"));
  await Promise.all(workers.map((worker) => worker.stop()));
  await Promise.all([server.close(), server.close()]);
  ok(!existsSync(server.directory));
  await rejects(fetch(server.url));
  deepEqual(warnings, []);

  await rejects(startTestServer({ settings: { retention: "soon" } }), /retention/);
  await rejects(startTestServer({ command: ["./missing"] }), /not found/);
  const { PATH } = process.env;
  process.env.PATH = "/missing";
  await rejects(startTestServer(), { code: "cannot_start", message: /needs the shell/ });
  process.env.PATH = PATH;

  for (const role of ["killed", "forgetful"]) {
    const child = spawn(process.execPath, [process.argv[1], role], {
      detached: true,
      stdio: ["ignore", "pipe", "inherit"],
    });
    let output = "";
    child.stdout.on("data", (chunk) => output += chunk);
    const [code] = await once(child, "close");
    equal(code, role === "killed" ? null : 0);
    const { url, directory } = JSON.parse(output);
    for (let count = 0; existsSync(directory); count++) {
      ok(count < 2_400, `${directory} remains`);
      await delay(50);
    }
    await rejects(fetch(url));
  }
  process.stdout.write("passed\n");
}
