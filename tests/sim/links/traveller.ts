/**
 * A real client that moves between linked clusters with its session, as behind a global load balancer.
 *
 * Each read is refused, or sees the client's last write. Only a cluster that has not served the session may refuse it.
 *
 * @module
 */
import { AnkyloError, type Client } from "../../../client/mod.ts";
import { drawOne } from "../configuration/configuration.ts";
import { Application } from "./application.ts";
import { prefixes } from "./plan.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { eventually, pause } from "./world.ts";

/** The last write of the session. Each has a key of its own, so that no conflict can hide it. */
interface Write {
  readonly key: string;
  readonly site: Site;
  readonly startMs: number;
  readonly versionstamp: string;
}

const taggedMsMax = 15_000;

/** See the module. */
export class Traveller {
  readonly #stage: Stage;
  readonly #application: Application;
  readonly #db: Client;
  #site: Site;
  #write: Write | undefined;
  #writeCount = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#site = stage.sites[0];
    this.#application = new Application(stage, "traveller");
    this.#db = this.#connect();
  }

  /** Resolves once every node refuses a versionstamp as a session, even one from the slowest clock. */
  async begin(): Promise<void> {
    await eventually(this.#stage, taggedMsMax, () => {
      const late = this.#stage.sites.flatMap(({ members }) => members).find(({ node }) =>
        node !== undefined &&
        (node.database.site?.untaggedUpTo ?? Infinity) > node.database.versionNow
      );
      return Promise.resolve(late && `${late.name} accepts untagged sessions`);
    });
  }

  /** Makes requests until the stage is over. */
  async run(isOver: () => boolean): Promise<void> {
    const stage = this.#stage;
    const { random, sites } = stage;
    while (!isOver()) {
      if (random.below(3) === 0) this.#site = drawOne(random, sites);
      // A later request may tag the session at another cluster, without bringing the write back.
      if (this.#isUntagged) this.#write = undefined;
      const write = this.#write;
      if (!stage.isBusy) await pause(stage, 1_000);
      else if (write === undefined || random.below(3) === 0) await this.#set();
      else if (random.below(4) === 0) await this.#getWithVersionstamp(write);
      else await this.#get(write);
      await pause(stage, 1, 300);
    }
  }

  #connect(session?: string): Client {
    const fetch: typeof globalThis.fetch = (input, init) =>
      this.#application.fetchOf(this.#site)(input, init);
    return this.#application.connect("http://anywhere", { fetch, session });
  }

  async #set(): Promise<void> {
    const key = `${prefixes[0]}traveller/${this.#writeCount++}`;
    const startMs = this.#stage.scheduler.nowMs;
    await this.#call(async (db) => {
      const versionstamp = await db.set(key, true);
      this.#write = { key, site: this.#site, startMs, versionstamp };
    });
  }

  async #get(write: Write): Promise<void> {
    await this.#call(async (db) =>
      this.#judge(write, await db.get(write.key, this.#drawConsistency()))
    );
  }

  /** Another program reads, with the write's versionstamp as its session. */
  async #getWithVersionstamp(write: Write): Promise<void> {
    const site = this.#site;
    const db = this.#connect(write.versionstamp);
    // A slower clock gives versions that this cluster had before its tags, and so may have returned itself.
    const isCovered = !this.#mayUnlink && write.site.plan.aheadMs >= site.plan.aheadMs;
    await this.#application.call(site, async () => {
      const value = await db.get(write.key, this.#drawConsistency());
      if (isCovered) this.#judge(write, value);
    }, ["gone", "invalid"]);
  }

  /** Runs a call of the client. After a refusal, it has a new session without writes. */
  async #call(call: (db: Client) => Promise<void>): Promise<void> {
    const stage = this.#stage;
    // Without a tag, a session from a cluster whose clock is ahead is refused as a version of the future.
    const expected = this.#isUntagged ? ["invalid"] as const : [];
    await this.#application.call(this.#site, async () => {
      try {
        await call(this.#db);
      } catch (error) {
        if (!(error instanceof AnkyloError) || error.code !== "gone") throw error;
        stage.count("sessions refused");
        const write = this.#write;
        this.#write = undefined;
        if (write?.site === this.#site && !this.#mayUnlink && !this.#mayBeUndone(write)) {
          throw error;
        }
      }
    }, expected);
  }

  #judge(write: Write, value: unknown): void {
    if (this.#mayBeUndone(write)) return;
    this.#stage.count("reads in a moving session");
    if (value === true) return;
    this.#stage.wrongs.push(
      `${this.#site.name} serves a session without its write of ${write.key}`,
    );
  }

  #drawConsistency(): { readonly maxStaleness?: "1m" } {
    return this.#stage.random.below(2) === 0 ? {} : { maxStaleness: "1m" };
  }

  /** Tags end with a cluster's last link, and with them the guarantee. */
  get #isUntagged(): boolean {
    return this.#mayUnlink && this.#db.session.endsWith("0000");
  }

  get #mayUnlink(): boolean {
    return this.#stage.plan.upsets.includes("remove and add");
  }

  #mayBeUndone({ site, startMs }: Write): boolean {
    return this.#stage.history.undoings.some((one) =>
      one.site === site.name && one.toMs >= startMs
    );
  }
}
