/**
 * Clients that write to every running cluster over HTTP, also to one that has been replaced, and record the outcomes.
 *
 * @module
 */
import { parseVersionstamp } from "../../../server/formats/times.ts";
import { type Random, withTimeLimit } from "../../../storage/env/mod.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SiteClients } from "../switchover/site_clients.ts";
import type { Sites } from "../switchover/sites.ts";
import type { Cluster } from "./cluster.ts";
import type { Plan } from "./plan.ts";

interface Result {
  readonly versionstamp?: string;
}

const requestMsMax = 3_000;
const sharedKeyCount = 8;

/** The clients of one run. */
export class Writers {
  readonly #styles: Plan["writeStyles"];
  readonly #sites: Sites;
  readonly #clusters: readonly Cluster[];
  readonly #network: SiteClients;
  readonly #random: Random;
  readonly #errors: unknown[] = [];
  #count = 0;

  constructor(sites: Sites, clusters: readonly Cluster[], { writeStyles }: Plan) {
    this.#styles = writeStyles;
    this.#sites = sites;
    this.#clusters = clusters;
    this.#network = new SiteClients(sites, "writers");
    this.#random = sites.random.fork("writes");
  }

  /** Writes until the run ends. */
  async run(): Promise<never> {
    for (;;) {
      if (this.#errors.length > 0) throw this.#errors[0];
      await this.#sites.clock.sleep(this.#random.below(drawOne(this.#random, [20, 300, 1_500])));
      for (const cluster of this.#clusters) this.start(cluster);
    }
  }

  /** Like `write`, without waiting. An unexpected error ends `run`. */
  start(cluster: Cluster): void {
    this.write(cluster).catch((error) => this.#errors.push(error));
  }

  /** Sends one request to a random node. Returns true if any write is acknowledged. */
  async write({ history, serving }: Cluster): Promise<boolean> {
    if (history === undefined || serving.length === 0) return false;
    const random = this.#random;
    const style = drawOne(random, this.#styles);
    const writes = Array.from({ length: style === "put" ? 1 : 2 }, (_, index) => {
      const value = ++this.#count;
      const isShared = index === 0 && random.below(2) === 0;
      return { key: isShared ? `shared/${random.below(sharedKeyCount)}` : `own/${value}`, value };
    });
    for (const { key, value } of writes) history.noteSent(key, value);
    const operations = writes.map((write) => ({ op: "set", ...write }));
    const [method, path, body] = {
      put: ["PUT", `kv/${writes[0].key}`, writes[0].value] as const,
      batch: ["POST", "batch", { operations }] as const,
      transaction: ["POST", "txn", { mutations: operations }] as const,
    }[style];
    const sending = this.#network.fetch(`http://${drawOne(random, serving)}/v1/${path}`, {
      method,
      headers: { "content-type": "application/json", accept: "application/json" },
      body: JSON.stringify(body),
    }).then((response) => response.ok ? response.json() : undefined, () => undefined);
    const answer: (Result & { results: Result[] }) | undefined = await withTimeLimit(sending, {
      clock: this.#sites.clock,
      limitMs: requestMsMax,
    });
    const before = history.acknowledged.length;
    for (const [index, write] of writes.entries()) {
      const { versionstamp = "" } = (style === "batch" ? answer?.results[index] : answer) ?? {};
      const version = parseVersionstamp(versionstamp);
      if (version !== undefined) history.noteAcknowledged({ ...write, version });
    }
    return history.acknowledged.length > before;
  }
}
