/**
 * The client process of one feature and interface. It reads a job from each line of its input, and
 * writes a line with the CPU time and the result.
 *
 * Usage: `driver.ts FEATURE INTERFACE CHECKOUT URL ETCD_PORT`
 *
 * @module
 */
import { ok } from "node:assert/strict";
import process from "node:process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import type { Client } from "../../../client/mod.ts";
import type { Feature, Job } from "./feature.ts";
import type { Interface } from "./interfaces.ts";
import { features } from "./features.ts";
import { Http } from "./http_calls.ts";

/** Sets up what is not measured, and returns the program. */
type Setup = (job: Job) => Promise<() => Promise<unknown> | undefined>;

if (import.meta.main) {
  const [name, chosen] = Deno.args;
  const feature = features.find((feature) => feature.name === name);
  ok(feature, `Unknown feature ${name}`);
  const setUp = await connect(feature, chosen as Interface);
  process.stdout.write("{}\n");
  for await (const line of createInterface({ input: process.stdin })) {
    const program = await setUp(JSON.parse(line));
    const before = process.cpuUsage();
    const result = await program();
    const { user, system } = process.cpuUsage(before);
    process.stdout.write(`${JSON.stringify({ cpuMs: (user + system) / 1_000, result })}\n`);
  }
}

async function connect(feature: Feature, chosen: Interface): Promise<Setup> {
  const [checkout, url, etcdPort] = Deno.args.slice(2);
  const load = (file: string) => import(pathToFileURL(`${checkout}/client/${file}`).href);
  const using =
    <T>(handle: T, program?: (handle: T, job: Job) => Promise<unknown>): Setup => (job) =>
      Promise.resolve(() => program?.(handle, job));
  if (chosen === "http") return using(new Http(url), feature.http);
  if (chosen === "kv") return using(await Deno.openKv(url), feature.kv);
  if (chosen === "etcd") {
    const { Etcd } = await import("./etcd_calls.ts");
    return using(new Etcd(Number(etcdPort)), feature.etcd);
  }
  const client = await load("mod.ts");
  const open = (options = {}): Client => client.connect(url, { timeout: "2m", ...options });
  if (chosen === "typescript") return using(open(), feature.typescript);
  const { memory } = await load("memory.ts");
  return async (job) => {
    const fetch = memory();
    const headers = { "content-type": "application/json" };
    for (const [path, body] of job.posts) {
      ok((await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) })).ok);
    }
    return using(open({ fetch }), feature.typescript)(job);
  };
}
