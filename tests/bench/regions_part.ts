/**
 * Compares a stretched cluster, a standby and links when a region is lost. Each region has one node, which
 * `ankylo gen cluster` has set up with TLS, and 80 ms lie between the regions.
 *
 * One client with an application's token writes a new key every 20 ms, or as soon as its last write has returned. Then
 * the first region's node is killed. The takeover ends with the first write that another region acknowledges.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type Client, connect } from "../../client/mod.ts";
import { runtimeFlags } from "../../server/config/runtime_flags.ts";
import { until } from "../cluster/cluster_life.ts";
import { cli } from "../server/cli/harness.ts";
import { generate } from "../server/cli/setup/generated.ts";
import { freePorts } from "../support/free_ports.ts";
import { RunningProcess } from "../support/running_process.ts";
import { DelayedNetwork } from "./delay_proxy.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { median } from "./statistics.ts";

const main = fileURLToPath(new URL("../../server/main.ts", import.meta.url));
const roundTripMs = 80;
const writeEveryMs = 20;
const patience = { waitMsMax: 60_000, pollMs: 200 };

/** A node of a generated cluster. */
class Region {
  readonly port: number = freePorts(2)[0];
  readonly host: string = `127.0.0.1:${this.port}`;
  readonly url: string = `https://${this.host}`;
  readonly directory: string;
  #process: RunningProcess | undefined;

  constructor(directory: string) {
    this.directory = directory;
  }

  get ca(): string {
    return `${this.directory}/ca.pem`;
  }

  async start(name = "node1", flags: readonly string[] = []): Promise<void> {
    const folder = `${this.directory}/${name}`;
    this.#process = new RunningProcess([
      ...["run", ...runtimeFlags(main), "-A", main, "serve", ...flags],
      ...["--config", `${folder}/ankylo.json`, "--data-dir", `${folder}-data`],
    ]);
    ok(await this.#process.ready, this.#process.lines.join("\n"));
  }

  /** Runs a command with the root token, and returns its output. */
  async run(...words: string[]): Promise<string> {
    const token = Deno.readTextFileSync(`${this.directory}/node1/tokens`).trim().split(":")[1];
    const environment = { ANKYLO_URL: this.url, ANKYLO_TLS_CA: this.ca, ANKYLO_TOKEN: token };
    const { exitCode, stdout, stderr } = await cli(words, { environment });
    equal(exitCode, 0, stderr);
    return stdout.trim();
  }

  createToken(): Promise<string> {
    return this.run("token", "create", "shop", "--write", "shop/");
  }

  connect(token: string): Client {
    return connect(this.url, { token, tlsCa: this.ca, timeout: "1m" });
  }

  async kill(): Promise<void> {
    this.#process?.signal("SIGKILL");
    await this.#process?.ended;
  }
}

interface Site {
  readonly stack: AsyncDisposableStack;
  readonly network: DelayedNetwork;
  readonly folder: string;
}

interface Layout {
  /** The region that is lost. */
  readonly home: Region;
  readonly near: Client;
  /** A client in the region that takes over. */
  readonly far: Client;
  readonly acceptsFarWrites: boolean;
  /** What an operator must do after the loss. */
  takeOver?(): Promise<unknown>;
}

const layouts: Readonly<Record<string, (site: Site) => Promise<Layout>>> = {
  async "stretched cluster"(site) {
    const regions = [1, 2, 3].map(() => regionIn(site, "stretched"));
    const [home, other] = regions;
    await generate(home.directory, [
      ...regions.map(({ host }) => host),
      ...["--zone", "east,west,north", "--archive", `${site.folder}/archive`],
    ]);
    const peers = regions.map(({ port }) => `127.0.0.1:${site.network.proxyOf(port + 1)}`);
    const members = peers.map((peer, at) => `node${at + 1}=${peer}`).join();
    await Promise.all(
      regions.map((region, at) =>
        region.start(`node${at + 1}`, ["--peer-advertise", peers[at], "--cluster", members])
      ),
    );
    const token = await home.createToken();
    await home.run("transfer", "--to", "node1");
    return { home, near: home.connect(token), far: other.connect(token), acceptsFarWrites: true };
  },
  async standby(site) {
    const [home, other] = [regionIn(site, "east"), regionIn(site, "west")];
    await generate(home.directory, [home.host, "--archive", `${site.folder}/archive`]);
    await generate(other.directory, [other.host, "--primary", home.directory]);
    await home.start();
    const token = await home.createToken();
    await home.run("backup", "full");
    await other.start();
    const takeOver = () => other.run("promote-standby");
    const [near, far] = [home.connect(token), other.connect(token)];
    return { home, near, far, acceptsFarWrites: false, takeOver };
  },
  async links(site) {
    const [home, other] = [regionIn(site, "east"), regionIn(site, "west")];
    for (const { directory, host } of [home, other]) await generate(directory, [host]);
    await Promise.all([home.start(), other.start()]);
    const tokenFile = `${site.folder}/west.token`;
    Deno.writeTextFileSync(tokenFile, await other.run("token", "create", "east", "--all", "admin"));
    await home.run(
      ...["link", "add", "west", `https://127.0.0.1:${site.network.proxyOf(other.port)}`],
      ...["--as", "east", "--peer-token-file", tokenFile, "--ca", other.ca],
    );
    const [near, far] = [
      home.connect(await home.createToken()),
      other.connect(await other.createToken()),
    ];
    await near.set("shop/linked", 1);
    await until("the link", async () => await far.get("shop/linked") === 1, patience);
    return { home, near, far, acceptsFarWrites: true };
  },
};

function regionIn({ stack, folder }: Site, cluster: string): Region {
  return stack.adopt(new Region(`${folder}/${cluster}`), (region) => region.kill());
}

/** Runs all repetitions, each on new clusters. */
export async function runRegionsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const writingMs = settings.isQuick ? 2_000 : 5_000;
  for (let run = 1; run <= settings.repetitionCount; run++) {
    for (const [system, start] of Object.entries(layouts)) {
      const report = (name: string, value: number, unit: string): void => {
        samples.add({ metric: `regions: ${name}`, system, value, unit });
        settings.onStep(`${run}: ${system}: ${name}: ${value.toFixed(1)} ${unit}`);
      };
      await using stack = new AsyncDisposableStack();
      const folder = Deno.makeTempDirSync({ dir: Deno.realPathSync(settings.directory) });
      stack.defer(() => Deno.removeSync(folder, { recursive: true }));
      const network = stack.use(new DelayedNetwork(roundTripMs));
      const { home, near, far, acceptsFarWrites, takeOver } = await start({
        stack,
        network,
        folder,
      });
      for (const client of [near, far]) stack.use(client);
      if (acceptsFarWrites) {
        report("write in another region", median(await write(far, "shop/far/", writingMs)), "ms");
      }
      // The loss strikes at a random point of the archive's period.
      const latencies = await write(near, "shop/near/", writingMs + 1_000 * Math.random());
      const lostAtMs = performance.now();
      await home.kill();
      await takeOver?.();
      await far.set("shop/after", 1);
      report("takeover", performance.now() - lostAtMs, "ms");
      report("write", median(latencies), "ms");
      // What is in transit may still arrive.
      await sleep(1_000);
      report(
        "acknowledged writes missing",
        latencies.length - await far.count({ prefix: "shop/near/" }),
        "writes",
      );
    }
  }
}

/** Writes new keys for some time. Returns the latencies, at once after the last acknowledgement. */
async function write(client: Client, prefix: string, durationMs: number): Promise<number[]> {
  const latencies: number[] = [];
  for (const endMs = performance.now() + durationMs; performance.now() < endMs;) {
    await sleep(Math.max(0, writeEveryMs - (latencies.at(-1) ?? 0)));
    const startMs = performance.now();
    await client.set(prefix + latencies.length, "x".repeat(100));
    latencies.push(performance.now() - startMs);
  }
  return latencies;
}
