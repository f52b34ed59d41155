/**
 * Measures full backups and restores beside the snapshots of etcd, an incremental backup of one key in a hundred, and
 * puts while the log is shipped and while a full backup is made.
 *
 * Rates are of the bytes of keys and values. The archive is a folder on the same disk.
 *
 * @module
 */
import { runCommand } from "../support/command_process.ts";
import { folderBytes } from "../datasets/folder.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { runLoadProcess } from "./load_process.ts";
import { isInstalled, programPath, startPeer } from "./peers.ts";
import { keyText, valueSizeBytes } from "./protocols.ts";
import { type RunSettings, type Samples, undisturbed } from "./samples.ts";

const largeValueSizeBytes = 4_096;
const changedShare = 100;
const changedAtOnce = 100;
const connectionCount = 64;
const entrySizeBytes = keyText(0).length + largeValueSizeBytes;

/** Runs all of it once, and the loads as often as the settings say. */
export async function runBackupPart(settings: RunSettings, samples: Samples): Promise<void> {
  await measureBackups(settings, samples);
  if (isInstalled("etcd") && programPath("etcdctl")) await measureSnapshots(settings, samples);
  await measureLoads(settings, samples);
}

/** Starts a node whose archive lies beside its data. */
function startArchived(
  directory: string,
  { isArchived = true, isPaced = true } = {},
): Promise<AnkyloNode> {
  return AnkyloNode.start(directory, [
    ...["--data-dir", `${directory}/node`],
    ...isArchived ? ["--archive", archiveOf(directory)] : [],
    ...isPaced ? [] : ["--backup-io-max", "0"],
  ]);
}

const archiveOf = (directory: string) => `file://${directory}/archive`;

async function measureBackups(settings: RunSettings, samples: Samples): Promise<void> {
  const { spaceSizeBytes, onStep } = settings;
  const directory = `${settings.directory}/backup`;
  const restored = `${settings.directory}/restored`;
  const keyCount = Math.ceil(spaceSizeBytes / entrySizeBytes);
  const add = (metric: string, value: number, unit: string) => {
    samples.add({ metric, system: "ankylo", value, unit });
    onStep(`${metric}: ${value.toFixed(2)} ${unit}`);
  };
  const node = await startArchived(directory, { isPaced: false });
  const backUp = async (kind: string) => {
    const startMs = performance.now();
    const path = `/v1/admin/backups?type=${kind}`;
    const { sizeBytes } = await node.api.job(path);
    return { seconds: (performance.now() - startMs) / 1_000, sizeBytes: Number(sizeBytes) };
  };
  try {
    await node.fill({ firstKey: 0, keyCount, valueSizeBytes: largeValueSizeBytes });
    await node.settle();
    // The first one by itself may have begun while the keys were written.
    await backUp("full");
    const full = await backUp("full");
    add("full backup", spaceSizeBytes / full.seconds / 1e6, "MB/s");
    await change(node, Math.ceil(keyCount / changedShare));
    const incremental = await backUp("incremental");
    add("incremental of 1 % by full: time", incremental.seconds / full.seconds, "x");
    add("incremental of 1 % by full: bytes", incremental.sizeBytes / full.sizeBytes, "x");
    await node.peer.kill();
    const startMs = performance.now();
    await runCommand(
      ...["restore", "--from", archiveOf(directory), "--to", "latest", "--data-dir", restored],
    );
    const restoredMs = performance.now();
    add("restore", spaceSizeBytes / (restoredMs - startMs) / 1e3, "MB/s");
    const back = await startPeer("ankylo", restored);
    await fetch(`http://127.0.0.1:${back.port}/v1/kv/${keyText(keyCount - 1)}`)
      .then((response) => response.arrayBuffer());
    add("from the loss to the first read", (performance.now() - startMs) / 1_000, "s");
    await back.kill();
  } finally {
    await node.remove();
    Deno.removeSync(restored, { recursive: true });
  }
}

/** Writes some keys again, each with a text of its own: equal ones would be one in a compressed table. */
async function change(node: AnkyloNode, keyCount: number): Promise<void> {
  const bytes = new Uint8Array(largeValueSizeBytes * 3 / 4);
  for (let first = 0; first < keyCount; first += changedAtOnce) {
    const count = Math.min(changedAtOnce, keyCount - first);
    await node.api.batch(Array.from({ length: count }, (_, at) => ({
      op: "set",
      key: keyText(first + at),
      value: crypto.getRandomValues(bytes).toBase64(),
    })));
  }
}

async function measureSnapshots(settings: RunSettings, samples: Samples): Promise<void> {
  const { spaceSizeBytes, onStep } = settings;
  const directory = `${settings.directory}/snapshot`;
  const peer = await startPeer("etcd", `${directory}/node`);
  const file = `${directory}/etcd.snapshot`;
  try {
    await runLoadProcess(peer, {
      operation: { kind: "put", valueSizeBytes: largeValueSizeBytes },
      connectionCount: 128,
      firstKey: 0,
      keyCount: Math.ceil(spaceSizeBytes / entrySizeBytes),
      isFill: true,
      warmUpMs: 0,
      durationMs: 0,
    });
    const steps = [
      ["full backup", [`--endpoints=127.0.0.1:${peer.port}`, "snapshot", "save", file]],
      ["restore", ["snapshot", "restore", file, `--data-dir=${directory}/restored`]],
    ] as const;
    for (const [metric, args] of steps) {
      const startMs = performance.now();
      const { success, stderr } = await new Deno.Command("etcdctl", {
        args: [...args],
        env: { ETCDCTL_API: "3" },
      }).output();
      if (!success) throw new Error(`Cannot run etcdctl: ${new TextDecoder().decode(stderr)}`);
      const value = spaceSizeBytes / (performance.now() - startMs) / 1e3;
      samples.add({ metric, system: "etcd", value, unit: "MB/s" });
      onStep(`${metric}: etcd ${value.toFixed(1)} MB/s`);
    }
  } finally {
    await peer.kill();
    Deno.removeSync(directory, { recursive: true });
  }
}

/** Puts without an archive, while the log is shipped, and during a full backup at its usual pace. */
async function measureLoads(settings: RunSettings, samples: Samples): Promise<void> {
  const { loadedKeyCount, loadMs, warmUpMs, repetitionCount, onStep } = settings;
  const plain = await startArchived(`${settings.directory}/plain`, { isArchived: false });
  const shipping = await startArchived(`${settings.directory}/shipping`);
  const load = async (metric: string, system: string, { peer }: AnkyloNode) => {
    const result = await runLoadProcess(peer, {
      operation: { kind: "put", valueSizeBytes },
      connectionCount,
      firstKey: 0,
      keyCount: loadedKeyCount,
      isFill: false,
      warmUpMs,
      durationMs: loadMs,
    });
    samples.add({ metric: `${metric}: rate`, system, value: result.perSecond, unit: "1/s" });
    samples.add({ metric: `${metric}: p99`, system, value: result.p99Ms, unit: "ms" });
    onStep(
      `${metric}: ${system} ${Math.round(result.perSecond)}/s, p99 ${result.p99Ms.toFixed(2)} ms`,
    );
  };
  try {
    const keyCount = Math.ceil(settings.spaceSizeBytes / entrySizeBytes);
    const filled = { firstKey: loadedKeyCount, keyCount, valueSizeBytes: largeValueSizeBytes };
    for (const node of [plain, shipping]) {
      await node.fill(filled);
      await node.settle();
    }
    await shipping.api.job("/v1/admin/backups?type=full");
    for (let repetition = 1; repetition <= repetitionCount; repetition++) {
      await load("puts beside log shipping", undisturbed, plain);
      await load("puts beside log shipping", "ankylo", shipping);
      // Before the backups begin: both nodes share disk and cores.
      await load("puts beside a full backup", undisturbed, plain);
      let isOver = false;
      const backups = (async () => {
        while (!isOver) await shipping.api.job("/v1/admin/backups?type=full");
      })();
      await load("puts beside a full backup", "ankylo", shipping);
      isOver = true;
      await backups;
    }
    const archived = folderBytes(`${settings.directory}/shipping/archive`);
    onStep(`the archive has ${Math.round(archived / 1e6)} MB`);
  } finally {
    await plain.remove();
    await shipping.remove();
  }
}
