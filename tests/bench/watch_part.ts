/**
 * A thousand watches over HTTP: how many events they are told a second, how late those are, and what
 * puts notice of it.
 *
 * Puts go as fast as they can to random keys, each under a prefix that 2.5 or 10 watch. The machine is
 * shared by the server, the puts and those who listen, so the rate of puts that is compared is that
 * for a second of the server's CPU too.
 *
 * Then a node with a front has 10,000 watches: each of its own key, and all of one prefix. There the rate
 * for a second of the data's thread tells what puts would notice with cores enough for the fronts.
 *
 * @module
 */
import { AnkyloNode } from "./ankylo_node.ts";
import { type MeteredLoad, runMeteredLoad } from "./load_process.ts";
import { mainThreadCpuSeconds, residentMebibytes } from "./process_meter.ts";
import { valueSizeBytes } from "./protocols.ts";
import { type RunSettings, type Samples, undisturbed } from "./samples.ts";
import type { ListenOptions, ListenResult } from "./watch_listeners.ts";

/** The puts go to all keys of all prefixes. */
interface Layout extends Omit<ListenOptions, "port"> {
  readonly label: string;
}

const thousand = { watchCount: 1_000, prefixDigits: 2 };
/** By the number of fronts. */
const layouts: readonly (readonly Layout[])[] = [[
  { label: "puts that 2.5 watch", ...thousand, prefixCount: 400 },
  { label: "puts that 10 watch", ...thousand, prefixCount: 100 },
], [
  {
    label: "a front, 10,000 watches of keys",
    watchCount: 10_000,
    prefixCount: 10_000,
    prefixDigits: 0,
  },
  {
    label: "a front, 10,000 watches of a prefix",
    watchCount: 10_000,
    prefixCount: 1,
    prefixDigits: 4,
  },
]];
const connectionCount = 64;

/** Loads a node with and without watches, over and over. */
export async function runWatchPart(settings: RunSettings, samples: Samples): Promise<void> {
  for (const [frontCount, own] of layouts.entries()) {
    const node = await AnkyloNode.start(`${settings.directory}/watch`, [
      "--fronts",
      `${frontCount}`,
    ]);
    try {
      for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
        for (const layout of own) await measure({ node, settings, samples, repetition, layout });
      }
    } finally {
      await node.remove();
    }
  }
}

interface Measurement {
  readonly node: AnkyloNode;
  readonly settings: RunSettings;
  readonly samples: Samples;
  readonly repetition: number;
  readonly layout: Layout;
}

async function measure(measurement: Measurement): Promise<void> {
  const { node, settings, samples, repetition, layout: { label, ...watches } } = measurement;
  const add = (metric: string, system: string, value: number, unit: string) =>
    samples.add({ metric: `${label}: ${metric}`, system, value, unit });
  const alone = await load(measurement);
  const listeners = await Listeners.start({ port: node.peer.port, ...watches });
  const watched = await load(measurement);
  const mebibytes = residentMebibytes(node.peer.pid);
  const heard = await listeners.stop();
  for (const [system, loaded] of [[undisturbed, alone], ["ankylo", watched]] as const) {
    add("rate", system, loaded.perSecond, "1/s");
    add("per CPU-second of the server", system, loaded.perCpuSecond, "1/s");
    add("per CPU-second of the data's thread", system, 1e6 / loaded.threadMicros, "1/s");
    add("p99", system, loaded.p99Ms, "ms");
  }
  add("events told", "ankylo", heard.perSecond, "1/s");
  add("event p50", "ankylo", heard.p50Ms, "ms");
  add("event p99", "ankylo", heard.p99Ms, "ms");
  add("memory", "ankylo", mebibytes, "MiB");
  settings.onStep(
    `${repetition}: ${label}: ` +
      `${Math.round(heard.perSecond)} events/s, ${heard.p50Ms.toFixed(1)} ms late, ` +
      `p99 ${heard.p99Ms.toFixed(1)} ms; puts ${Math.round(alone.perSecond)}/s before, ` +
      `${Math.round(watched.perSecond)}/s meanwhile; ${Math.round(mebibytes)} MiB; ` +
      `the data's thread ${alone.threadMicros.toFixed(1)} µs a put before, ` +
      `${watched.threadMicros.toFixed(1)} meanwhile; ` +
      `listeners ${heard.ownCpuSeconds.toFixed(1)} s of CPU`,
  );
}

async function load(
  { node, settings, layout: { prefixCount, prefixDigits } }: Measurement,
): Promise<MeteredLoad & { readonly threadMicros: number }> {
  const before = mainThreadCpuSeconds(node.peer.pid);
  const loaded = await runMeteredLoad(node.peer, {
    operation: { kind: "put", valueSizeBytes },
    connectionCount,
    firstKey: 0,
    keyCount: prefixCount * 10 ** prefixDigits,
    isFill: false,
    warmUpMs: settings.warmUpMs,
    durationMs: settings.loadMs,
  });
  const share = (mainThreadCpuSeconds(node.peer.pid) - before) / loaded.cpuSeconds;
  return { ...loaded, threadMicros: share * 1e6 / loaded.perCpuSecond };
}

/** The process that listens. */
class Listeners {
  readonly #child: Deno.ChildProcess;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;

  private constructor(
    child: Deno.ChildProcess,
    reader: ReadableStreamDefaultReader<Uint8Array>,
  ) {
    this.#child = child;
    this.#reader = reader;
  }

  /** Resolves once all watches are open. */
  static async start(options: ListenOptions): Promise<Listeners> {
    const program = new URL("./watch_listeners.ts", import.meta.url).pathname;
    const child = new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", program, JSON.stringify(options)],
      stdin: "piped",
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
    const reader = child.stdout.getReader();
    const { value } = await reader.read();
    if (!new TextDecoder().decode(value).startsWith("ready")) {
      throw new Error("Cannot watch: the listeners ended");
    }
    return new Listeners(child, reader);
  }

  /** Ends them. @returns What they heard. */
  async stop(): Promise<ListenResult> {
    await this.#child.stdin.close();
    const decoder = new TextDecoder();
    let text = "";
    for (;;) {
      const { value, done } = await this.#reader.read();
      if (done) break;
      text += decoder.decode(value, { stream: true });
    }
    const { success } = await this.#child.status;
    if (!success) throw new Error("Cannot watch: the listeners failed");
    return JSON.parse(text);
  }
}
