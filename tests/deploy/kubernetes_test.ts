/**
 * Runs the Kubernetes trial in the sweep. Where it cannot run, the test is ignored and its name gives the reason.
 *
 * @module
 */
import { match } from "node:assert/strict";
import { isSweep } from "../support/share.ts";
import { whyKubernetesCannotStart } from "./kubernetes/cluster.ts";
import { runTask } from "./run_task.ts";

const reason = isSweep ? await whyKubernetesCannotStart() : undefined;

Deno.test({
  name: `routine steps on Kubernetes lose no write and fail no call${reason ? ` (${reason})` : ""}`,
  ignore: !isSweep || reason !== undefined,
  async fn() {
    match(await runTask(["trial", "kubernetes"]), /trial kubernetes: ok/);
  },
});
