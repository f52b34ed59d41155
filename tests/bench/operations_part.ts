/**
 * Compares ordinary operations with those of the checkouts in `--before`, on nodes that are set up as the manual
 * recommends: TLS, an application's token, a memory limit and an archive.
 *
 * @module
 */
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { Api } from "../datasets/api.ts";
import { certificates } from "../support/certificates.ts";
import { ServerProcess } from "../support/server_process.ts";
import { chosenCases } from "./cases.ts";
import {
  applicationPrefixes,
  fillForOperations,
  type OperationLoad,
  operationLoads,
} from "./operation_loads.ts";
import { operationsTable, recordRound } from "./operations_table.ts";
import { cpuSeconds } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { runWrk, type WrkResult } from "./wrk_load.ts";

/** A node to compare. By default it runs this checkout. */
interface Variant {
  readonly system: string;
  readonly sourceDirectory?: string;
  readonly flags?: readonly string[];
}

/** The running node of a variant. */
interface Contender {
  readonly system: string;
  readonly server: ServerProcess;
  readonly token: string;
  readonly directory: string;
}

const warmUpSeconds = 2;
/** The shortest run of wrk. Many short rounds cancel more of a machine's drift than a few long ones. */
const roundSeconds = 1;

export function runOperationsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const earlier = settings.sourceDirectories.map((checkout) => resolve(checkout))
    .map((sourceDirectory) => ({ system: sourceDirectory, sourceDirectory }));
  return compare([{ system: "ankylo" }, ...earlier], settings, samples);
}

/** Compares this checkout with two HTTP workers and with none. */
export function runWorkersPart(settings: RunSettings, samples: Samples): Promise<void> {
  const variants = [
    { system: "ankylo", flags: ["--http-workers", "2"] },
    { system: "no workers", flags: ["--http-workers", "0"] },
  ];
  return compare(variants, settings, samples);
}

async function compare(
  variants: readonly Variant[],
  settings: RunSettings,
  samples: Samples,
): Promise<void> {
  const loads = chosenCases(settings, operationLoads, ({ name }) => name);
  await using cleanup = new AsyncDisposableStack();
  const contenders: Contender[] = [];
  for (const variant of variants) {
    const directory = Deno.makeTempDirSync({ dir: settings.directory });
    contenders.push(await start(variant, { directory, cleanup }));
  }
  for (const load of loads) {
    settings.onStep(load.name);
    await Promise.all(contenders.map((contender) => run(contender, load, warmUpSeconds)));
    for (let round = 0; round < settings.repetitionCount; round++) {
      // A node's background work continues after its turn, so each node takes every position. If the order were
      // reversed instead, all but the middle one would run twice in a row, and pay for their own backlog.
      const first = round % contenders.length;
      for (const contender of [...contenders.slice(first), ...contenders.slice(0, first)]) {
        const { system, server: { pid } } = contender;
        const startSeconds = cpuSeconds(pid);
        const result = await run(contender, load, roundSeconds);
        const usedSeconds = cpuSeconds(pid) - startSeconds;
        recordRound(samples, { ...result, name: load.name, system, cpuSeconds: usedSeconds });
      }
    }
  }
  samples.sections.push(operationsTable(samples, loads.map(({ name }) => name)));
}

/** Starts and fills a node. */
async function start(
  { system, sourceDirectory, flags = [] }: Variant,
  { directory, cleanup }: { readonly directory: string; readonly cleanup: AsyncDisposableStack },
): Promise<Contender> {
  const { cert, key, ca } = await certificates("node", "IP:127.0.0.1");
  Deno.writeTextFileSync(`${directory}/cert`, cert);
  Deno.writeTextFileSync(`${directory}/key`, key, { mode: 0o600 });
  const rootToken = crypto.randomUUID();
  const server = await ServerProcess.start({
    sourceDirectory,
    dataDirectory: `${directory}/data`,
    denoFlags: ["-A"],
    arguments: [
      ...["--tls-cert", `${directory}/cert`, "--tls-key", `${directory}/key`],
      ...["--access-token", rootToken, "--memory-limit", "1GiB"],
      ...["--archive", pathToFileURL(`${directory}/archive`).href],
      ...flags,
    ],
  });
  cleanup.defer(() => server.kill());
  using client = Deno.createHttpClient({ caCerts: [ca], http2: false });
  const api = new Api({ url: server.url, token: rootToken, timeout: "1m", client });
  await fillForOperations(api);
  const rights = applicationPrefixes.map((prefix) => ({ prefix, can: "write" }));
  const { token } = await api.json<{ token: string }>("POST", "/v1/admin/tokens", {
    body: { name: "shop", rights },
  });
  return { system, server, token, directory };
}

function run(
  { server: { port }, token, directory }: Contender,
  { script, clientCount }: OperationLoad,
  seconds: number,
): Promise<WrkResult> {
  const authorized = `wrk.headers.authorization = "Bearer ${token}"\n${script}`;
  return runWrk({ scheme: "https", port, script: authorized, clientCount, seconds, directory });
}
