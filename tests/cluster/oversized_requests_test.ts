import { deepEqual, doesNotMatch, equal, ok } from "node:assert/strict";
import { isSweep } from "../support/share.ts";
import { until } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

const batchOf = (count: number, value: string): string =>
  `{"operations":[${new Array(count).fill(`{"op":"set","key":"k","value":${value}}`)}]}`;

Deno.test({
  name: "oversized requests disturb no watch, on a node with an HTTP worker or through a router",
  ignore: !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    const cluster = await ClusterProcesses.start({
      directory: Deno.makeTempDirSync({ prefix: "ankylo_oversized_" }),
      nodeCount: 1,
      isDirect: true,
      argumentsOf: (index) =>
        index === 0
          ? ["--memory-limit", "400MiB", "--http-workers-always", "--http-workers", "1"]
          : ["--memory-limit", "400MiB"],
    });
    try {
      const [node] = cluster.nodes;
      await until("a write", () => node.takesWrite());
      const router = await cluster.join(node, ["--role", "router"]);
      await until("a write through the router", () => router.takesWrite());
      for (const entry of [node, router]) {
        const key = `signal-${entry.setting.name}`;
        const watch = await entry.ask(`/v1/watch?key=${key}`, {
          signal: AbortSignal.timeout(300_000),
        });
        const codes = [];
        for (
          const body of [
            batchOf(50, `"${"x".repeat(1_000_000)}"`),
            batchOf(200_000, "1"),
            batchOf(20, `[${"{},".repeat(100_000)}{}]`),
          ]
        ) {
          const response = await entry.ask("/v1/batch", {
            method: "POST",
            headers: { "content-type": "application/json", "ankylo-timeout": "2m" },
            signal: AbortSignal.timeout(150_000),
            body,
          });
          codes.push((await response.json()).code);
        }
        deepEqual(codes, ["request_too_large", "invalid_request", "request_too_large"]);
        equal((await entry.ask(`/v1/kv/${key}`, { method: "PUT", body: "1" })).status, 200);
        let text = "";
        for await (const more of watch.body?.pipeThrough(new TextDecoderStream()) ?? []) {
          if ((text += more).includes(key)) break;
        }
        ok(text.includes(key), text);
        doesNotMatch(entry.lines.join("\n"), /connections_dropped/);
      }
    } finally {
      await cluster.remove();
    }
  },
});
