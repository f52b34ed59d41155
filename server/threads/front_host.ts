/**
 * The main thread's side of its fronts (`front.ts`): it tells them the state of the node, and takes their requests,
 * log lines, audit lines and figures. It knows ports, and no Workers.
 *
 * Invariant: a request that begins after an order was answered on this node is judged by the state behind that order.
 * The count of changes rises in shared memory at once, and a front that is behind it waits.
 *
 * @module
 */
import {
  type AccessState,
  type AdminCommand,
  changesBetween,
  type ClusterAdmin,
  type ListChanges,
  type MadeToken,
  type Standings,
  type TimeScale,
  TokenTable,
} from "../node/mod.ts";
import { type Logger, withTimeLimit } from "../../storage/env/mod.ts";
import type { Audit } from "../requests/pipeline/audit.ts";
import type { QuotaUse } from "../requests/access/quota_limits.ts";
import { bucketsOf } from "../requests/access/rates.ts";
import type { AppConfig } from "../requests/context/context.ts";
import type { Handler } from "../requests/exchange/page_access.ts";
import type { FrontsView, RequestServer } from "../requests/pipeline/request_server.ts";
import type { RunningAnswer, RunningQuestion } from "../requests/pipeline/running_requests.ts";
import type { Figures } from "../requests/pipeline/serve.ts";
import type { HotNames } from "../telemetry/hot_keys.ts";
import type { ThreadView } from "../telemetry/advice.ts";
import type { ThreadLoad } from "../telemetry/thread_meter.ts";
import type { CellChanges, Commons } from "../requests/context/commons.ts";
import { answerRequests } from "./front_requests.ts";
import { asUrgent, type Port } from "../transport/thread_channels/port.ts";
import type { ServedDatabase } from "./served_database.ts";
import type { AccessToken } from "../config/credentials.ts";
import { storedOptions } from "../config/readers.ts";

/** All that a front gets at its start, beside its ports. Plain data. */
export interface FrontSetup {
  /** From 1. */
  readonly number: number;
  readonly memory: SharedArrayBuffer;
  readonly config: AppConfig;
  readonly acceptsJwts: boolean;
  /** Those of all routes. */
  readonly paths: readonly string[];
  readonly holdsData: boolean;
}

/** The part of the node by which a front lets requests in. */
export interface NodeState {
  readonly given: readonly AccessToken[];
  readonly endedTokens: AccessState["endedTokens"];
  /** False while the main thread must serve writes, because only it can tell whether their quotas are exceeded. */
  readonly isUsageKnown: boolean;
  readonly isClosed: boolean;
  readonly isAccessBehind: boolean;
  readonly removal: string | undefined;
  /** True if the node leads all data, and has no other member. */
  readonly isSole: boolean;
  readonly resharding: ClusterAdmin["resharding"];
  readonly isClosing: boolean;
  /** The effective values of stored settings. */
  readonly settings: Partial<AppConfig>;
}

/** The tokens and cells that have changed since the previous note. */
export interface TokenNews {
  readonly removedIds: readonly string[];
  readonly changed: readonly MadeToken[];
  readonly cells: CellChanges;
}

/** A note with the time, and with what has changed. */
export interface StateNote extends Partial<NodeState> {
  readonly changeCount: number;
  readonly tokens?: TokenNews;
  /** The changes of the exceeded quotas. */
  readonly exceeded?: ListChanges<QuotaUse>;
  readonly map?: Pick<Standings, "shards" | "rule">;
  readonly monotonicMs: number;
  readonly nowMicros: number;
  readonly agreedMicros: number | undefined;
  readonly timeScale?: TimeScale;
}

/** Dependencies of a {@linkcode FrontHost}. */
export interface FrontHostConfig {
  readonly server: RequestServer;
  readonly commons: Commons;
  readonly handle: Handler;
  /** Serves the data of this thread, until the port closes. */
  serve(port: Port): ServedDatabase;
}

/** A front, as the main thread knows it. */
export interface HostedFront {
  readonly setup: FrontSetup;
  readonly database: ServedDatabase | undefined;
  /** The last that it has told. */
  figures: Figures | undefined;
  /** Set once it answers questions. */
  isLoaded: boolean;
}

/** Time for which a question waits for a busy front. */
const askMsMax = 400;
/** The same for an operator who is looking for the reason why it is busy. */
const runningMsMax = 1_500;
const noLoad: ThreadLoad = {
  cpuSeconds: 0,
  requestCount: 0,
  busyRatio: 0,
  waitRatio: 0,
  delayMs: 0,
};

/** Serves the fronts of a node. */
export class FrontHost implements FrontsView {
  readonly fronts = new Map<Port, HostedFront>();
  /** Set while the HTTP workers start. Its response, if any, replaces that of the application. */
  whileStarting: ((request: Request) => ReturnType<Handler> | undefined) | undefined;
  readonly #config: FrontHostConfig;
  /** By number. */
  readonly #threads = new Map<number, ThreadView>();
  #given: readonly AccessToken[];
  #told: Partial<NodeState> = {};
  #toldMap: unknown;
  #toldTokens = TokenTable.empty;
  #toldExceeded: readonly QuotaUse[] = [];

  constructor(config: FrontHostConfig) {
    const { cluster, closing, config: { tokens } } = config.server.context;
    this.#config = config;
    this.#given = tokens;
    config.commons.name([""]);
    config.server.fronts = this;
    config.server.quotas.onChange = () => this.tell();
    this.tell();
    cluster.onAccess(() => this.tell());
    closing.addEventListener("abort", () => this.tell(), { once: true });
  }

  /** Serves a front until its port closes. @param number From 1; that of no other front. */
  add(port: Port, number: number): HostedFront {
    const { server, commons, handle, serve } = this.#config;
    const { cluster, clock, logger, config, jwtVerifier } = server.context;
    const acceptsJwts = jwtVerifier !== undefined;
    const { holdsData } = cluster;
    const paths = server.routes.map(({ path }) => path);
    const front: HostedFront = {
      setup: { number, memory: commons.memory, config, paths, holdsData, acceptsJwts },
      database: holdsData ? serve(port) : undefined,
      figures: undefined,
      isLoaded: false,
    };
    answerRequests(port, async (request, connection) => {
      const response = await (this.whileStarting?.(request) ?? handle(request, connection));
      this.tell({ onlyNews: true });
      return response;
    });
    port.handle("verify_jwt", (asked: [string, boolean]) => jwtVerifier?.verify(...asked));
    port.handle("refresh_access", async (leftMs: number) => {
      await cluster.refreshAccess({ deadlineMs: clock.monotonicMs() + leftMs });
      this.tell({ onlyNews: true });
    });
    port.handle("loaded", () => front.isLoaded = true);
    port.handle("log", (line: Parameters<Logger["log"]>) => logger.log(...line));
    port.handle("audit", (ended: Parameters<Audit["saw"]>[0]) => server.audit.saw(ended));
    const { cpuSeconds = 0, requestCount = 0 } = this.#threads.get(number) ?? {};
    const see = (load: ThreadLoad = noLoad) =>
      this.#show(number, {
        ...load,
        cpuSeconds: cpuSeconds + load.cpuSeconds,
        requestCount: requestCount + load.requestCount,
        isStopped: false,
      });
    see();
    port.handle("figures", (figures: Figures) => {
      server.addFigures(front.figures = figures);
      see(figures.load);
    });
    port.handle(
      "order",
      ([command, leftMs]: [AdminCommand, number]) =>
        cluster.run(command, { deadlineMs: clock.monotonicMs() + leftMs }),
    );
    this.tell();
    // The front before it may have gone on for a moment after its port had closed.
    commons.release(number);
    this.fronts.set(port, front);
    const exceeded = { set: this.#toldExceeded, removed: [] };
    const tokens = { removedIds: [], changed: this.#toldTokens.all, cells: commons.cells };
    port.note(
      "state",
      { ...this.#told, ...this.#time(), tokens, exceeded, map: this.#map() } satisfies StateNote,
    );
    port.onClose(() => {
      this.fronts.delete(port);
      this.showStopped(number);
      commons.release(number);
    });
    return front;
  }

  /** Lists a front among the threads while it does not run. */
  showStopped(number: number): void {
    this.#show(number, { busyRatio: 0, waitRatio: 0, delayMs: 0, isStopped: true });
  }

  countFailure(number: number): void {
    this.#show(number, { restartCount: (this.#threads.get(number)?.restartCount ?? 0) + 1 });
  }

  /** Takes other tokens from flag and file. */
  renew(tokens: readonly AccessToken[]): void {
    this.#given = tokens;
    this.tell();
  }

  /** Tells all fronts the time, and what has changed. */
  tell({ onlyNews = false } = {}): void {
    const { server: { context: { cluster, closing }, quotas }, commons } = this.#config;
    const { endedTokens, isClosed } = cluster.access;
    const given = this.#given;
    const tokens = this.#tokenNews();
    const state: NodeState = {
      given,
      endedTokens,
      isUsageKnown: quotas.isKnown && quotas.crowdedOver === undefined,
      isClosed,
      isAccessBehind: cluster.isAccessBehind,
      removal: cluster.removal,
      isSole: this.#config.server.isSole,
      resharding: cluster.resharding,
      isClosing: closing.aborted,
      settings: this.#settings(),
    };
    const news = Object.entries(state)
      .filter(([name, value]) => value !== this.#told[name as keyof NodeState]);
    const map = cluster.shardMap === this.#toldMap ? undefined : this.#map();
    if (quotas.exceeded !== this.#toldExceeded) {
      news.push(["exceeded", changesBetween(this.#toldExceeded, quotas.exceeded)]);
      this.#toldExceeded = quotas.exceeded;
    }
    this.#told = state;
    this.#toldMap = cluster.shardMap;
    if (news.length > 0 || tokens !== undefined) commons.changeCount++;
    else if (onlyNews && map === undefined) return;
    const note: StateNote = { ...Object.fromEntries(news), ...this.#time(), tokens, map };
    for (const port of this.fronts.keys()) port.note("state", note);
  }

  get gauges(): readonly Figures["gauges"][] {
    return [...this.fronts.values()].flatMap(({ figures }) => figures ? [figures.gauges] : []);
  }

  get threads(): readonly ThreadView[] {
    return [...this.#threads.values()];
  }

  hotRatios(): Promise<readonly number[]> {
    return this.#askAll("hot_ratio");
  }

  async gather(): Promise<void> {
    await this.#askAll("tell_figures");
  }

  async forget(prefix: string): Promise<void> {
    await Promise.all([this.#askUrgently("forget", prefix), this.gather()]);
  }

  hot(): Promise<readonly HotNames[]> {
    return this.#askAll("hot");
  }

  running(question: RunningQuestion): Promise<ReadonlyMap<string, RunningAnswer | undefined>> {
    return this.#askUrgently("running", question);
  }

  async cancelCursors(names: readonly string[]): Promise<void> {
    await this.#askUrgently("cancel_cursors", names);
  }

  /** Returns the answers by thread name; undefined for a front that is late. One that ends has none. */
  async #askUrgently<Answer>(
    name: string,
    question: unknown,
  ): Promise<Map<string, Answer | undefined>> {
    const { clock } = this.#config.server.context;
    const answers = new Map<string, Answer | undefined>();
    // A front that is still loading has no clients.
    const serving = [...this.fronts].filter(([, { isLoaded }]) => isLoaded);
    const asked = serving.map(async ([port, { setup }]) => {
      const thread = `front${setup.number}`;
      answers.set(thread, undefined);
      try {
        answers.set(thread, await port.call<Answer>(name, question, asUrgent));
      } finally {
        if (port.isClosed) answers.delete(thread);
      }
    });
    await withTimeLimit(Promise.allSettled(asked), { clock, limitMs: runningMsMax });
    return new Map(answers);
  }

  #show(number: number, change: Partial<ThreadView>): void {
    const first = { name: `front${number}`, kind: "front", ...noLoad, restartCount: 0 } as const;
    this.#threads.set(number, { ...first, ...this.#threads.get(number), ...change });
  }

  /** Returns the answers of the fronts that give one soon. */
  async #askAll<Answer>(name: string): Promise<Answer[]> {
    const { clock } = this.#config.server.context;
    const answers: Answer[] = [];
    const asked = [...this.fronts.keys()]
      .map(async (port) => answers.push(await port.call<Answer>(name)));
    await withTimeLimit(Promise.allSettled(asked), { clock, limitMs: askMsMax });
    return answers;
  }

  /** Returns the changes since the last note, if any, and gives cells to the new tenants and buckets. */
  #tokenNews(): TokenNews | undefined {
    const { server: { context: { cluster: { access: { tokens } } } }, commons } = this.#config;
    if (tokens === this.#toldTokens && this.#given === this.#told.given) return undefined;
    const changes = tokens.changesSince(this.#toldTokens);
    this.#toldTokens = tokens;
    const changed = changes.flatMap(({ after }) => after ?? []);
    const replaced = changes.flatMap(({ before }) => before ?? []);
    const cells = commons.name(
      cellNames(this.#given, changed),
      cellNames(this.#told.given, replaced),
    );
    return { removedIds: changes.flatMap(({ id, after }) => after ? [] : id), changed, cells };
  }

  /** Returns the object of the last note, unless a value has changed. */
  #settings(): NodeState["settings"] {
    const { config } = this.#config.server.context;
    const told = this.#told.settings;
    const isSame = storedOptions.every((option) => told?.[option] === config[option]);
    if (told !== undefined && isSame) return told;
    return Object.fromEntries(storedOptions.map((option) => [option, config[option]]));
  }

  #time() {
    const { server: { context: { cluster, node, clock } }, commons: { changeCount } } =
      this.#config;
    const [nowMicros, agreedMicros] = [cluster.nowMicros(), node.agreedMicros()];
    const timeScale = node.timeScale?.();
    return { changeCount, monotonicMs: clock.monotonicMs(), nowMicros, agreedMicros, timeScale };
  }

  #map(): StateNote["map"] {
    const { shardMap: map } = this.#config.server.context.cluster;
    const shardOf = (_: unknown, at: number) => ({
      id: map.idOf(at),
      start: map.hashesOf(at).start,
    });
    return { shards: Array.from({ length: map.count }, shardOf), rule: map.rule };
  }
}

function cellNames(given: readonly AccessToken[] = [], made: readonly MadeToken[]): string[] {
  return given.map(({ name }) => name)
    .concat(made.flatMap((token) => [token.tenant, ...bucketsOf(token).map(([name]) => name)]));
}
