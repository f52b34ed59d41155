/**
 * Producers and workers of one linked queue in every cluster, and the checks of what they did.
 *
 * A worker commits each effect under a key of its own, together with the acknowledgement. A second run of a job
 * therefore leaves a second key, in whichever cluster it happens.
 *
 * @module
 */
import { HttpConnections } from "../cluster/http_door.ts";
import { readSite } from "./judge.ts";
import { oneOf, prefixes } from "./plan.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

/** The payload of a job. */
interface Payload {
  readonly name: string;
  /** Set if every attempt fails. */
  readonly isPoison: boolean;
}

interface Job extends Payload {
  /** The only cluster that may deliver it. */
  owner: string;
  /** False while the outcome of the enqueue is unknown. */
  isAcknowledged: boolean;
  /** The attempt numbers of its deliveries. */
  readonly tries: Set<number>;
}

interface Delivery {
  readonly id: string;
  readonly value: Payload;
  readonly tries: number;
}

interface Call {
  readonly body?: unknown;
  /** The statuses besides 200 that are no error. */
  readonly others?: readonly number[];
}

/** The name of the queue. Every link has its prefix. */
export const queue = `${prefixes[0]}mail`;

const effectPrefix = `${prefixes[0]}effects/`;
/** More attempts than a run has time for, so that no fault exhausts them. */
const attemptCount = 90;
const poisonAttemptCount = 3;
const transientStatuses: readonly number[] = [408, 410, 429, 503, 504];

/** See the module. */
export class QueueWorkers {
  readonly #stage: Stage;
  readonly #connections: HttpConnections;
  readonly #jobs = new Map<string, Job>();
  #requestCount = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#connections = new HttpConnections(stage.scheduler, stage.random.fork("connections"), 12);
  }

  /** Enqueues one job. */
  async enqueue(site: Site): Promise<void> {
    const { random } = this.#stage;
    const body = { name: `${site.name}.${this.#jobs.size}`, isPoison: random.below(6) === 0 };
    const job: Job = { ...body, owner: site.name, isAcknowledged: false, tries: new Set() };
    this.#jobs.set(job.name, job);
    // A delay lets the job reach the other clusters before it is due.
    const query = `attempts=${attemptsOf(job)}&backoff=200ms&delay=${oneOf(random, [0, 300])}ms`;
    const id = random.below(2) === 0 ? `&job_id=${job.name}` : "";
    const reply = await this.call(site, `POST /v1/queue/${queue}?${query}${id}`, { body });
    job.isAcknowledged = reply !== undefined;
  }

  /** Takes a job, if one comes, and then completes, fails or abandons it. */
  async work(site: Site): Promise<void> {
    const stage = this.#stage;
    const take = `POST /v1/queue/${queue}/take?for=600ms&wait=500ms`;
    const delivery = await this.call<Delivery>(site, take, { others: [204] });
    if (delivery === undefined) return;
    const { id, value: { name, isPoison } } = delivery;
    this.#checkDelivery(site, delivery);
    // Some workers outlast their lease.
    await pause(stage, 0, oneOf(stage.random, [20, 20, 20, 1_500]));
    // Some reach another cluster, as through a global load balancer.
    const target = stage.random.below(8) === 0 ? oneOf(stage.random, stage.sites) : site;
    if (isPoison || stage.random.below(6) === 0) {
      const release = `POST /v1/queues/${queue}/release`;
      await this.call(target, release, { body: { id }, others: [404, 409] });
      return;
    }
    const key = `${effectPrefix}${name}/${target.name}/${this.#requestCount}`;
    const mutations = [{ op: "ack", queue, id }, { op: "set", key, value: 1 }];
    await this.call(target, "POST /v1/txn", { body: { mutations }, others: [409] });
  }

  /** Records that one cluster may now run the jobs of another. */
  transfer(from: Site, to: Site): void {
    for (const job of this.#jobs.values()) if (job.owner === from.name) job.owner = to.name;
  }

  /** Returns why a cluster does not show exactly one outcome of every acknowledged job; undefined if it does. */
  async whyNotDone(site: Site): Promise<string | undefined> {
    const { values } = await readSite(site);
    const items = [...values].filter(([key]) => /\/[\da-f]{16}-[\da-f]{8}-\d\d$/.test(key));
    for (const { name, isPoison, isAcknowledged } of this.#jobs.values()) {
      const own = items.filter(([_, { text }]) => text?.includes(`"${name}"`)).map(([key]) => key);
      const effects = [...values.keys()].filter((key) => key.startsWith(`${effectPrefix}${name}/`));
      const outcomes = isPoison ? own.filter((key) => key.startsWith(`${queue}/dead/`)) : effects;
      const isDone = outcomes.length === own.length + effects.length &&
        (outcomes.length === 1 || (outcomes.length === 0 && !isAcknowledged));
      if (!isDone) return `${site.name} has the items [${own}] and effects [${effects}] of ${name}`;
    }
    return undefined;
  }

  /** Sends a request to any node. Returns the body of a response with status 200. */
  async call<Body = object>(
    site: Site,
    line: string,
    { body, others = [] }: Call = {},
  ): Promise<Body | undefined> {
    const stage = this.#stage;
    const [method, target] = line.split(" ");
    const headers = {
      "ankylo-timeout": "2s",
      "content-type": "application/json",
      // An enqueue derives its serial from this key, which keeps the run deterministic.
      ...!/\/(?:take|adopt)\b/.test(target) && { "idempotency-key": `q.${++this.#requestCount}` },
    };
    const request = { method, target, headers, body: JSON.stringify(body) };
    const doors = site.members.flatMap(({ door }) => door ?? []);
    const answer = doors.length === 0
      ? "unsent"
      : await this.#connections.send(oneOf(stage.random, doors), request);
    if (typeof answer === "object") {
      const { status, text } = answer;
      if (status === 200) return JSON.parse(text);
      const isExpected = others.includes(status) || transientStatuses.includes(status) ||
        text.includes('"storage_failed"');
      if (!isExpected) stage.wrongs.push(`${line} in ${site.name} is ${status}: ${text}`);
    }
    await pause(stage, 50);
    return undefined;
  }

  #checkDelivery(site: Site, { value: { name }, tries }: Delivery): void {
    const { wrongs, count } = this.#stage;
    const job = this.#jobs.get(name);
    count("deliveries");
    if (job?.owner !== site.name) wrongs.push(`${site.name} delivers ${name}, of ${job?.owner}`);
    else if (job.tries.has(tries) || tries > attemptsOf(job)) {
      wrongs.push(`Attempt ${tries} of ${name} follows the attempts [${[...job.tries]}]`);
    }
    job?.tries.add(tries);
  }
}

function attemptsOf({ isPoison }: Payload): number {
  return isPoison ? poisonAttemptCount : attemptCount;
}
