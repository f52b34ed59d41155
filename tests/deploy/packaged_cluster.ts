/**
 * Runs `ankylo cluster` from an installed package, on what looks like eight cores.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { freePorts } from "../support/free_ports.ts";
import { RunningProcess } from "../support/running_process.ts";

/** Checks that the nodes have their HTTP workers, and that the runtime warns of nothing. */
export async function useLocalCluster(cwd: string): Promise<void> {
  const preload = `${cwd}/eight_cores.cjs`;
  Deno.writeTextFileSync(
    preload,
    'Object.defineProperty(navigator, "hardwareConcurrency", { value: 8 });',
  );
  const [port] = freePorts(2);
  const environment = {
    NODE_OPTIONS: `--require "${preload}"`,
    ANKYLO_HTTP_WORKERS: "auto",
    ANKYLO_HTTP_WORKERS_ALWAYS: "true",
  };
  await using cluster = new RunningProcess(
    ["cluster", "--nodes", "1", "--base-port", String(port), "--data-dir", `${cwd}/cluster`],
    { program: `${cwd}/node_modules/.bin/ankylo`, directory: cwd, environment },
  );
  ok(await cluster.ready, cluster.lines.join("\n"));
  const url = `http://127.0.0.1:${port}`;
  const text = async (path: string, init?: RequestInit) =>
    await (await fetch(url + path, init)).text();
  await text("/v1/kv/a", { method: "PUT", body: "x" });
  equal(await text("/v1/kv/a"), "x");
  // Both use the request's signal, whose legacy behavior causes a warning.
  await (await fetch(`${url}/v1/watch?prefix=a`)).body?.cancel();
  await text("/v1/queue/q/take?wait=50ms", { method: "POST" });
  match(await text("/metrics"), /^ankylo_thread_stopped\{thread="front4"\} 0$/m);
  await cluster[Symbol.asyncDispose]();
  doesNotMatch(cluster.lines.join("\n"), /unstable|http_workers_unavailable/);
}
