/**
 * Runs an installed package in workerd, the runtime of Cloudflare Workers.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { until } from "../../cluster/cluster_life.ts";
import { withNode } from "../../server/cli/harness.ts";
import { freePorts } from "../../support/free_ports.ts";
import { sh } from "../../support/programs.ts";
import { RunningProcess } from "../../support/running_process.ts";
import { numbersTo } from "../../support/share.ts";

type RunScenario = (path: string) => Promise<unknown>;

const requestCount = 6;

/** Bundles `workerd_program.mjs` as Wrangler does, in a project that has `ankylo-client`, and runs its scenarios. */
export async function useWorkerd(cwd: string): Promise<void> {
  const source = Deno.readTextFileSync(new URL("workerd_program.mjs", import.meta.url))
    .replace("../../../client/mod.ts", "ankylo-client")
    .replace("../../../client/memory.ts", "ankylo-client/memory");
  Deno.writeTextFileSync(`${cwd}/program.mjs`, source);
  await sh(
    `npm install --no-audit --prefer-offline workerd@1.20270101.1 esbuild@0.28.2 &&
    node_modules/.bin/esbuild program.mjs --bundle --format=esm --conditions=workerd,worker,browser --outfile=worker.js`,
    { cwd },
  );
  // The package's launcher does not forward signals.
  const program = (await sh(`node -p 'require("workerd").default'`, { cwd })).trim();
  await withNode(async (_, { url }) => {
    const address = `127.0.0.1:${freePorts(1)[0]}`;
    Deno.writeTextFileSync(`${cwd}/config.capnp`, configOf(address, new URL(url).host));
    const args = ["serve", "--verbose", "config.capnp"];
    const workerd = new RunningProcess(args, { program, directory: cwd });
    const run: RunScenario = async (path) =>
      await (await fetch(`http://${address}/${path}`)).json();
    try {
      await until("workerd", () => run("shared/state").then(() => true, () => false));
      await checkConcurrentRequests(run);
      await checkSharedClient(run);
      equal(await run("own/memory"), 1);
      doesNotMatch(workerd.lines.join("\n"), /different request/);
    } catch (cause) {
      throw new Error(`workerd printed:\n${workerd.lines.join("\n")}`, { cause });
    } finally {
      workerd.signal("SIGKILL");
      await workerd.ended;
    }
  });
}

async function checkConcurrentRequests(run: RunScenario): Promise<void> {
  const runAll = (name: string): Promise<unknown[]> =>
    Promise.all(numbersTo(requestCount).map((at) => run(`${at > 2 ? "shared" : "own"}/${name}`)));
  equal(await run("shared/abandon"), null);
  for (const name of ["count", "transact", "lock", "work"]) {
    deepEqual({ [name]: (await runAll(name)).sort() }, { [name]: numbersTo(requestCount) });
  }
  for (const name of ["order", "watch"]) {
    deepEqual({ [name]: await runAll(name) }, { [name]: Array(requestCount).fill("last") });
  }
}

async function checkSharedClient(run: RunScenario): Promise<void> {
  const state = () =>
    run("shared/state") as Promise<{ session: string; scopeRequestCount: number }>;
  const before = await state();
  const version = String(await run("shared/write"));
  const after = await state();
  ok(before.session < version && version <= after.session, version);
  equal(after.scopeRequestCount, before.scopeRequestCount);
  equal(await run("shared/close"), null);
  match(String(await run("shared/write")), /closed client/);
}

function configOf(address: string, nodeAddress: string): string {
  return `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "node", external = (address = "${nodeAddress}", http = ())),
        (name = "main", worker = (
          modules = [(name = "worker.js", esModule = embed "worker.js")],
          compatibilityDate = "2027-01-01",
          globalOutbound = "node",
        )),
      ],
      sockets = [(name = "http", address = "${address}", service = "main")],
    );`;
}
