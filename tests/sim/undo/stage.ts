/**
 * A simulated primary and its standby, with applications and the logic of `ankylo undo` on the real client.
 *
 * @module
 */
import { fail } from "node:assert/strict";
import type { Client } from "../../../client/mod.ts";
import { AnkyloError, Connection } from "../../../client/transport.ts";
import { CliError } from "../../../server/cli/support/cli_error.ts";
import type { ApiRequest } from "../../../server/cli/support/server_calls.ts";
import { openArchivedHistory } from "../../../server/cli/undo/archived_history.ts";
import type { UndoContext } from "../../../server/cli/undo/context.ts";
import { planUndo, type UndoPlan } from "../../../server/cli/undo/plan.ts";
import { Reverter } from "../../../server/cli/undo/reverter.ts";
import type { UndoRequest } from "../../../server/cli/undo/selection.ts";
import { versionstampText } from "../../../server/formats/times.ts";
import { Pair } from "../../server/backup/switchover/pair.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { archiveUrl, type SiteOptions, Sites } from "../switchover/sites.ts";

export const retentionMs = 30_000;

const secretOf = (name: string): string => name.repeat(16);

/** Runs a scenario. */
export function onStage(
  seed: number,
  shape: SiteOptions,
  scenario: (stage: Stage) => Promise<void>,
): Promise<void> {
  const sites = new Sites(seed);
  const options = { retentionMs, tree: { memtableSizeBytesMax: 8_192 } };
  return sites.run(async () => {
    const east = await sites.open("east", { ...shape, options });
    await east.backedUp();
    const west = await sites.open("west", { shardCount: shape.shardCount, options, delayMs: 0 });
    await sites.clock.sleep(3_000);
    const clients = new SiteClients(sites);
    const tokens = ["app", "script", "admin"].map((name) => ({ name, token: secretOf(name) }));
    clients.credentialsOf = () => ({ tokens, secret: "secret" });
    await clients.enter(() => scenario(new Stage(new Pair(sites, east, west), clients)));
  });
}

export class Stage {
  /** Runs before each transaction of an undo. */
  beforeCommit: () => unknown = () => {};
  readonly #urls: readonly string[];
  readonly #context: UndoContext;

  constructor(readonly pair: Pair, readonly clients: SiteClients) {
    const { clock, store, random } = pair.sites;
    this.#urls = urlsOf(pair.east, pair.west);
    const options = { fetch: clients.fetch, token: secretOf("admin"), onWarning() {} };
    const connection = new Connection(this.#urls, { ...options, plaintextTokens: true });
    const json = async <Body>(given: string, request: ApiRequest = {}): Promise<Body> => {
      const isWrite = given === "/v1/txn";
      if (isWrite) await this.beforeCommit();
      // Small pages end in the middle of keys and of shards.
      const isPaged = given.startsWith("/v1/undo/writes?") && !given.includes("limit=");
      return await connection.send({
        path: isPaged ? `${given}&limit=${1 + random.below(40)}` : given,
        method: request.method ?? "GET",
        headers: { "content-type": "application/json", ...request.headers },
        body: JSON.stringify(request.json),
        isWrite,
        options: {},
        // As in a command, only a 503 or a broken connection is retried.
        isLast: ({ problem }, tryCount) => (problem?.status ?? 503) !== 503 || tryCount >= 30,
        read: (response: Response) => response.json(),
      }).catch((error) => {
        if (!(error instanceof AnkyloError) || error.problem === undefined) throw error;
        if (request.accepted?.includes(Number(error.problem.status))) return error.problem;
        throw new CliError(`${error.problem.code}`, error.message, { cause: error.problem });
      });
    };
    this.#context = {
      client: { json, lines: () => fail("No partition is dropped") },
      clock,
      async openArchive() {
        const { archives } = await json<{ archives: { past: string }[] }>("/v1/admin/archive");
        const [{ past: own }] = archives;
        const scratch = { disk: new MemoryDisk(), scratchDirectory: "/scratch" };
        const reading = { store, folder: `${own}/`, clock, ...scratch };
        return await openArchivedHistory({ store, own, target: archiveUrl }, reading);
      },
      warn() {},
      progress() {},
    };
  }

  connect(name: string): Client {
    return this.clients.connect(this.#urls, { token: secretOf(name) });
  }

  /** Returns a versionstamp between the finished writes and later ones. */
  async mark(): Promise<string> {
    const { clock } = this.pair.sites;
    await clock.sleep(200);
    const versionstamp = versionstampText(clock.wallMicros());
    await clock.sleep(200);
    return versionstamp;
  }

  /** Undoes writes to the prefix `u/`. */
  async undo(request: Omit<UndoRequest, "range">): Promise<
    { source: UndoPlan["source"]; reverted: string[]; changed: string[] }
  > {
    using plan = await planUndo(this.#context, { ...request, range: { start: "u/", end: "u0" } });
    await new Reverter(this.#context, plan).run();
    const [reverted, changed] = (["reverted", "changed"] as const)
      .map((outcome) => plan.ledger.keys([outcome]).map(({ key }) => key).toArray());
    return { source: plan.source, reverted, changed };
  }

  /** Returns the values of some keys, without the absent ones. */
  async values(keys: readonly string[]): Promise<Record<string, unknown>> {
    const db = this.connect("app");
    const entries = await Promise.all(keys.map(async (key) => [key, await db.get(key)]));
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }
}
