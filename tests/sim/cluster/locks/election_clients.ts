/**
 * Clients of a simulated cluster that campaign as `ankylo elect` does, and observers that watch the election. They run
 * the real client over HTTP.
 *
 * The leaders are checked as holders of a lock (`holdings.ts`), and the observers by `election_history.ts`. At the end,
 * the observers must see a new leader, and agree with the database's history of the lock.
 *
 * @module
 */
import { AnkyloError, type Change } from "../../../../client/mod.ts";
import { clientFaults, type ClientProcess } from "../client_process.ts";
import { ask, type ClusterStage, memberOf, sleep, think } from "../cluster_clients.ts";
import { drawItem, forkStage, inBackground, waitUntil } from "../workload_tools.ts";
import { Contenders } from "./contenders.ts";
import {
  electionAnomalies,
  type ElectionEvent,
  type ElectionHistory,
  endOf,
  type Observation,
} from "./election_history.ts";
import type { FencedCounts } from "./fenced_writes.ts";

const candidateCount = 3;
const observerCount = 2;
const ttlsMs = [1_000, 3_000, 4_000];
/** Time for an observer to catch up in a healthy cluster. It may need 15 s to notice a silent watch. */
const catchUpMsMax = 25_000;

/** The candidates and observers of one run. */
export class ElectionClients {
  readonly #stage: ClusterStage;
  readonly #contenders: Contenders;
  readonly #history: ElectionHistory;
  /** The process of each observer, and the version that it has reached. */
  readonly #observers: { process: ClientProcess; version: number }[] = [];
  #campaignCount = 0;
  #isJudged = false;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "elections");
    this.#contenders = new Contenders(this.#stage, "leader");
    this.#history = { key: this.#contenders.key, observations: [], terms: [] };
  }

  /** Terms of leadership. */
  get checkedCount(): number {
    return this.#history.terms.length;
  }

  get fencedCounts(): FencedCounts {
    return this.#contenders.writes.counts;
  }

  /** Runs until the stage is over. The observers continue until `judge`. */
  async run(): Promise<void> {
    const contenders = this.#contenders;
    for (let count = 0; count < candidateCount; count++) {
      contenders.repeat((process) => this.#campaign(process));
    }
    for (let count = 0; count < observerCount; count++) inBackground(this.#stage, this.#observe());
    await Promise.all([contenders.run(), this.#strikeObserver()]);
  }

  /** Elects one more leader, and checks the history. The cluster must be healthy. */
  async judge(): Promise<void> {
    const stage = this.#stage;
    const token = await this.#contenders.judge();
    const version = token === undefined ? 0 : versionOf(token);
    const isSeen = () => this.#observers.every((observer) => observer.version >= version);
    if (!await waitUntil(stage, isSeen, catchUpMsMax)) {
      stage.notes.wrongs.push(`An observer never sees the leader of ${version}`);
    }
    this.#isJudged = true;
    this.#contenders.close();
    stage.notes.wrongs.push(...electionAnomalies(this.#history));
    await this.#compareWithDatabase();
  }

  async #campaign(process: ClientProcess): Promise<void> {
    const stage = this.#stage;
    const { random, kind: { thinkMsMax } } = stage;
    // Usually a candidate returns at once, and must queue behind the others. In a slow run it stays away for long.
    await think(stage, random.below(thinkMsMax * (thinkMsMax > 1_000 ? 20 : 2)));
    if (stage.isOver) return;
    const holder = `candidate.${++this.#campaignCount}`;
    const campaignedAfter = Math.max(...this.#observers.map(({ version }) => version));
    const call = { holder, ttlMs: drawItem(stage, ttlsMs), holdMs: 500 + random.below(3_500) };
    const token = await this.#contenders.contend(process, call);
    if (token === undefined) return await sleep(stage, 300);
    this.#history.terms.push({ holder, version: versionOf(token), campaignedAfter });
  }

  /** Watches the election, and starts over after a crash or a watch that cannot resume. */
  async #observe(): Promise<void> {
    const contenders = this.#contenders;
    const observer = { process: contenders.spawn(), version: 0 };
    this.#observers.push(observer);
    for (; !this.#isJudged; await sleep(this.#stage, 300)) {
      if (!observer.process.isAlive) observer.process = contenders.spawn();
      const initial: ElectionEvent[] = [];
      let observation: Observation | undefined;
      const onReady = (from: string) => {
        observer.version = versionOf(from);
        observation = { initial, from: observer.version, events: [] };
        this.#history.observations.push(observation);
      };
      await contenders.use(observer.process, async (db) => {
        try {
          const changes = db.watch({ prefix: contenders.key }, { initial: true, onReady });
          for await (const change of changes) {
            (observation?.events ?? initial).push(eventOf(change));
            if (observation !== undefined) observer.version = endOf(observation);
          }
        } catch (error) {
          // It was away for longer than the retention period.
          if (!(error instanceof AnkyloError) || error.code !== "gone") throw error;
        }
      });
    }
  }

  /** Injects faults into the first observer. The other one suffers only from those of the cluster. */
  async #strikeObserver(): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    for (;;) {
      await think(stage, random.below(30 * stage.kind.thinkMsMax));
      if (stage.isOver) return;
      await this.#observers[0].process.suffer(drawItem(stage, clientFaults), random.below(3_000));
    }
  }

  /** Compares the writes of the lock that each observer saw with those that the database still has. */
  async #compareWithDatabase(): Promise<void> {
    const stage = this.#stage;
    const { key, observations } = this.#history;
    const member = memberOf(stage);
    const stored = member && await ask(
      stage,
      member,
      (node) => node.database.history(key, { ...member.deadline(3_000), limit: 1_000 }),
    );
    if (stored === undefined || stored.hasMore) return;
    for (const observation of observations) {
      const from = Math.max(observation.from, stored.oldestVersion);
      const isCompared = (version: number, type: string) =>
        type !== "expire" && version > from && version <= endOf(observation);
      const seen = observation.events
        .filter((event) => event.key === key && isCompared(event.version, event.type))
        .map(({ type, version }) => `${type} at ${version}`);
      const written = stored.versions.filter(({ kind, version }) => isCompared(version, kind))
        .map(({ kind, version }) => `${kind} at ${version}`);
      for (const one of new Set(seen).symmetricDifference(new Set(written))) {
        stage.notes.wrongs.push(`An observer and the history of ${key} differ on the ${one}`);
      }
    }
  }
}

function eventOf(change: Change<unknown>): ElectionEvent {
  const { type, key = "", version } = change;
  // The value is `held by NAME` or `waiting: NAME`.
  const holder = change.type === "set" ? String(change.value).split(" ").at(-1) : undefined;
  return { version: versionOf(version), type, key, holder };
}

function versionOf(versionstamp: string): number {
  return parseInt(versionstamp.slice(0, 16), 16);
}
