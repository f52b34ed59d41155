/**
 * YCSB workloads A to F on one node with `--size` bytes of records, alternating with etcd if the data fits it.
 *
 * @module
 */
import { SeededRandom } from "../../storage/env/mod.ts";
import { isInstalled, startPeer } from "./peers.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { figure, percentile } from "./statistics.ts";
import { ankyloStore, etcdStore } from "./ycsb_stores.ts";
import { recordSizeBytes, type Workload, workloads, YcsbDriver } from "./ycsb_workloads.ts";

const clientCount: number = 64;
const loaderCount: number = 4;
/** Leaves space for page overhead and history within etcd's recommended maximum of 8 GiB. */
const etcdSizeBytesMax: number = 4e9;

/** Runs the part. */
export async function runYcsbPart(settings: RunSettings, samples: Samples): Promise<void> {
  const recordCount = Math.ceil(settings.dataSizeBytes / recordSizeBytes);
  const hasEtcd = isInstalled("etcd") && settings.dataSizeBytes <= etcdSizeBytesMax;
  await using servers = new AsyncDisposableStack();
  using client = Deno.createHttpClient({ http1: false, http2: true });
  const targets = [];
  for (const system of hasEtcd ? ["ankylo", "etcd"] as const : ["ankylo"] as const) {
    const peer = await startPeer(system, `${settings.directory}/ycsb_${system}`);
    servers.defer(() => peer.kill());
    const store = system === "etcd" ? etcdStore(peer.port, client) : ankyloStore(peer.port);
    const driver = new YcsbDriver(store, { recordCount, random: new SeededRandom(1) });
    const report = (metric: string, value: number, unit: string): void => {
      samples.add({ metric: `YCSB ${metric}`, system, value, unit });
      settings.onStep(`${metric}, ${system}: ${figure(value)} ${unit}`);
    };
    // etcd accepts connections before it has elected itself.
    await store.put(["ready", "1"]);
    const startMs = performance.now();
    await Promise.all(Array.from({ length: loaderCount }, () => driver.load()));
    report("load: rate", recordCount * 1_000 / (performance.now() - startMs), "1/s");
    targets.push({ pid: peer.pid, driver, report });
  }
  for (const [name, workload] of Object.entries(workloads)) {
    for (const { driver } of targets) await run(driver, workload, settings.warmUpMs);
    for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
      for (const { pid, driver, report } of targets) {
        const [startMs, startSeconds] = [performance.now(), cpuSeconds(pid)];
        const times = await run(driver, workload, settings.loadMs);
        report(`${name}: rate`, times.length * 1_000 / (performance.now() - startMs), "1/s");
        report(`${name}: p99`, percentile(times, 0.99), "ms");
        report(`${name}: server CPU`, (cpuSeconds(pid) - startSeconds) * 1e6 / times.length, "µs");
      }
    }
  }
  for (const { pid, report } of targets) report("peak RSS", residentMebibytes(pid, "VmHWM"), "MiB");
}

/** Returns the sorted durations of all operations, in milliseconds. */
async function run(
  driver: YcsbDriver,
  workload: Workload,
  durationMs: number,
): Promise<Float64Array> {
  const times: number[] = [];
  const endMs = performance.now() + durationMs;
  await Promise.all(Array.from({ length: clientCount }, async () => {
    for (let startMs = performance.now(); startMs < endMs; startMs = performance.now()) {
      await driver.step(workload);
      times.push(performance.now() - startMs);
    }
  }));
  return Float64Array.from(times).sort();
}
