/**
 * etcd's gRPC API: three nodes of Ankylo against three of etcd, with the same generators and requests.
 *
 * The systems take turns after a warm-up. Puts and gets go to the leader, as in the part `compare`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { authority, issue, mount } from "../support/certificate_authority.ts";
import { freePorts } from "../support/free_ports.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, startCluster } from "./cluster_peers.ts";
import { runWatchers } from "./etcd_watch_load.ts";
import {
  bytesFields,
  GrpcConnection,
  grpcPrefixSizeBytes,
  integerField,
} from "./grpc_connection.ts";
import { putRequest } from "./grpc_messages.ts";
import { nativeEntry, type NativeLoad, runH2load } from "./native_load.ts";
import { isInstalled, programPath } from "./peers.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { figure, median, medianRatio } from "./statistics.ts";

/** With `ca`, clients use TLS, and the certificate is in the folder `tls`. */
type Settings = RunSettings & { readonly ca?: string };

interface Case {
  readonly isTls: boolean;
  readonly metric: string;
  readonly unit: "1/s" | "ms";
  /** `ports` are the etcd ports, that of the leader first. */
  run(ports: readonly number[], settings: Settings, isWarmUp: boolean): Promise<number>;
}

const systems = ["ankylo", "etcd"] as const;
const streamCount = 64;
/** Field numbers of etcd's RangeResponse and KeyValue. */
const fields = { kvs: 2, version: 4 } as const;

const cases: readonly Case[] = [
  ...[false, true].flatMap((isTls) =>
    (["puts", "gets"] as const).map((operation): Case => ({
      metric: `etcd API, ${streamCount} streams${isTls ? ", TLS" : ""}: ${operation}`,
      isTls,
      unit: "1/s",
      run([port], { isQuick, directory, ca }, isWarmUp) {
        const seconds = isQuick ? 2 : isWarmUp ? 4 : 10;
        return checkedRate({ port, operation, clientCount: streamCount, seconds, directory, ca });
      },
    }))
  ),
  {
    metric: "etcd API, 1,000 watchers: time to deliver all events",
    isTls: false,
    unit: "ms",
    run: (ports, { isQuick }) =>
      runWatchers({
        ports,
        connectionCount: 10,
        watchCountPerConnection: 100,
        putCount: isQuick ? 200 : 500,
      }),
  },
];

/** Runs the part. */
export async function runEtcdApiPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, cases, ({ metric }) => metric);
  if (!isInstalled("etcd") || programPath("h2load") === undefined) {
    return settings.onStep("skipped: etcd or h2load is not installed");
  }
  const { plain, tls } = Object.groupBy(chosen, ({ isTls }) => isTls ? "tls" : "plain");
  if (plain !== undefined) await measure(plain, settings, samples);
  if (tls !== undefined) {
    const certificates = await issue("node", { issuer: await authority("ca") });
    mount(`${settings.directory}/tls`, certificates);
    await measure(tls, { ...settings, ca: certificates.ca }, samples);
  }
  samples.sections.push([
    "## etcd's API\n",
    "Medians of the rounds. A ratio above 1 means that Ankylo is faster.\n",
    "| load | Ankylo | etcd | ratio | lowest | highest |",
    "| --- | ---: | ---: | ---: | ---: | ---: |",
    ...chosen.map((one) => rowOf(one, samples)),
  ].join("\n"));
}

async function measure(
  chosen: readonly Case[],
  settings: Settings,
  samples: Samples,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const portsOf = {
    ankylo: await start("ankylo", settings, stack),
    etcd: await start("etcd", settings, stack),
  };
  for (const { metric, unit, run } of chosen) {
    for (const system of systems) await run(await portsOf[system](), settings, true);
    for (let round = 0; round < settings.repetitionCount; round++) {
      for (const system of round % 2 === 0 ? systems : systems.toReversed()) {
        const value = await run(await portsOf[system](), settings, false);
        samples.add({ metric, system, value, unit });
        settings.onStep(`${metric}, ${system}: ${figure(value)}`);
      }
    }
  }
}

/** Starts a cluster. Returns a function that finds its etcd ports, that of the leader first. */
async function start(
  system: typeof systems[number],
  { directory, ca }: Settings,
  stack: AsyncDisposableStack,
): Promise<() => Promise<number[]>> {
  const etcdPorts = freePorts(3);
  const cluster = await startCluster(system, `${directory}/etcd_api_${system}`, {
    tls: ca === undefined ? undefined : {
      cert: `${directory}/tls/cert`,
      key: `${directory}/tls/key`,
      client: stack.use(Deno.createHttpClient({ caCerts: [ca] })),
    },
    argumentsOf: (index) =>
      system === "ankylo" ? ["--etcd-listen", `127.0.0.1:${etcdPorts[index]}`] : [],
  });
  stack.defer(() => cluster.remove());
  if (!(cluster instanceof AnkyloCluster)) return () => cluster.ports();
  const apiPorts = cluster.processes.nodes.map(({ setting }) => setting.apiPort);
  return async () => (await cluster.ports()).map((port) => etcdPorts[apiPorts.indexOf(port)]);
}

/**
 * Returns requests per second. h2load counts a gRPC error as a success, so every put must have
 * raised the key's version, and every get must have returned a whole message. Only the requests in
 * flight at the end can hide errors, one each.
 */
async function checkedRate(load: NativeLoad): Promise<number> {
  const { key, value } = nativeEntry;
  using connection = new GrpcConnection(load.port, load.ca);
  const read = () =>
    connection.call("KV/Range", Uint8Array.of(0x0a, key.length, ...new TextEncoder().encode(key)));
  const versionOf = (response: Uint8Array) =>
    integerField(bytesFields(response, fields.kvs)[0], fields.version);
  await connection.call("KV/Put", putRequest(key, value));
  const before = await read();
  const { perSecond, responseCount, responseSizeBytes } = await runH2load(load);
  const successCount = load.operation === "puts"
    ? versionOf(await read()) - versionOf(before)
    : Math.floor(responseSizeBytes / (grpcPrefixSizeBytes + before.length));
  ok(
    successCount >= responseCount,
    `Only ${successCount} of ${responseCount} ${load.operation} on port ${load.port} succeeded; the others were gRPC errors`,
  );
  return perSecond;
}

function rowOf({ metric, unit }: Case, samples: Samples): string {
  const [ours, theirs] = systems.map((system) => samples.values(metric, system));
  const [dividends, divisors] = unit === "ms" ? [theirs, ours] : [ours, theirs];
  const ratios = dividends.map((value, round) => value / divisors[round]);
  const cells = [
    `${metric} (${unit})`,
    ...[ours, theirs].map((values) => figure(median(values))),
    ...[medianRatio(dividends, divisors), Math.min(...ratios), Math.max(...ratios)]
      .map((ratio) => `${figure(ratio)}x`),
  ];
  return `| ${cells.join(" | ")} |`;
}
