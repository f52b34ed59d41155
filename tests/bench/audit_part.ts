/**
 * The cost of `--audit writes`: puts on two nodes, one with it and one with the default, in turns.
 *
 * @module
 */
import { runMeteredLoad } from "./load_process.ts";
import { type Peer, startPeer } from "./peers.ts";
import { valueSizeBytes } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";

/** Measures puts with and without a line for each. */
export async function runAuditPart(settings: RunSettings, samples: Samples): Promise<void> {
  const peers = new Map<string, Peer>();
  try {
    for (const level of ["admin", "writes"]) {
      const options = { arguments: ["--audit", level] };
      peers.set(level, await startPeer("ankylo", `${settings.directory}/audit-${level}`, options));
    }
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      for (const [level, peer] of peers) {
        const { perSecond, perCpuSecond } = await runMeteredLoad(peer, {
          operation: { kind: "put", valueSizeBytes },
          connectionCount: 64,
          firstKey: 0,
          keyCount: settings.loadedKeyCount,
          isFill: false,
          warmUpMs: settings.warmUpMs,
          durationMs: settings.loadMs,
        });
        const label = `puts with --audit ${level}`;
        const add = (metric: string, value: number) =>
          samples.add({ metric: `${label}: ${metric}`, system: "ankylo", value, unit: "1/s" });
        add("rate", perSecond);
        add("per CPU-second of the server", perCpuSecond);
        settings.onStep(`${repetition}: ${label}: ${Math.round(perSecond)}/s`);
      }
    }
  } finally {
    for (const peer of peers.values()) await peer.kill();
  }
}
