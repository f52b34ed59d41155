/**
 * Sends concurrent requests of one case.
 *
 * @module
 */
import { isEndless } from "../server/every_route/requests.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import type { Case } from "./case.ts";
import type { Fixture } from "./fixture.ts";
import type { Subject } from "./subject.ts";

/** How much a burst sends, and how long it lasts. */
export interface BurstOptions {
  readonly subject: Subject;
  readonly fixture: Fixture;
  readonly concurrency: number;
  /** Fewer requests are sent if their bodies exceed this. */
  readonly sentBytesMax: number;
  /** After this much work, the remaining reads are cancelled, if one has been served. */
  readonly workMs: number;
}

/** The number of requests by outcome: `served`, `cancelled`, or a status with the start of its message. */
export type Outcomes = Record<string, number>;

/** A burst without a served request lasts this many times longer. */
const patience = 4;
const writeSeconds = 3;
const busyOutcome = /^(cancelled|408|429|50[34]|gRPC (4|8|14))\b/;
const pollMs = 10;
/** A stream or a wait is cancelled after this many polls without any progress. */
const quietPollCounts = { started: 10, unanswered: 100, alone: 1_000 };
const keptBytesMax = 400;

/** Sends the case at each of its sizes, until a request is served. */
export async function runCase(one: Case, options: BurstOptions): Promise<Outcomes> {
  const outcomes: Outcomes = {};
  // The last attempt is a single request, which no other can hold up.
  for (const [at, count] of [...one.counts, one.counts[one.counts.length - 1]].entries()) {
    const isAlone = at === one.counts.length;
    const wasBusy = Object.keys(outcomes).some((outcome) => busyOutcome.test(outcome));
    if (isAlone && !wasBusy) break;
    const concurrency = isAlone ? 1 : wasBusy ? 2 : options.concurrency;
    // A write goes on after its client has left, so a deadline ends it instead.
    const isWrite = one.route.traits.retry !== "always" && !isEndless(one.route);
    const seconds = isWrite && !isAlone ? writeSeconds : 120;
    const known = await options.fixture.prepare(one);
    const build = (position: number): GeneratedRequest => {
      const request = one.build({ dataset: one.dataset, known, count, position });
      const deadline: Record<string, string> = request.port === "api"
        ? { "ankylo-timeout": `${seconds}s` }
        : { "grpc-timeout": `${seconds}S` };
      return { ...request, headers: { ...request.headers, ...deadline } };
    };
    const first = build(0);
    const sizeBytes = first.body?.length ?? 0;
    const length = Math.min(concurrency, Math.max(2, options.sentBytesMax / sizeBytes));
    // Building a large body takes longer than serving it.
    const requests = Array.from({ length }, (_, at) => sizeBytes > 100_000 ? first : build(at));
    await burst(one, {
      ...options,
      requests,
      outcomes,
      workMs: isAlone || isWrite ? Infinity : options.workMs,
    });
    if (one.route.traits.auditLevel === "admin") await options.fixture.settle();
    if (outcomes.served > 0) break;
  }
  return outcomes;
}

async function burst(
  { route, dataset }: Case,
  { subject, fixture, workMs, requests, outcomes }: BurstOptions & {
    requests: readonly GeneratedRequest[];
    outcomes: Outcomes;
  },
): Promise<void> {
  const controller = new AbortController();
  const startMs = subject.workMs();
  const isOpen = isEndless(route);
  let [pendingCount, quietCount, isStarted] = [requests.length, 0, false];
  const record = (outcome: string): void => void (outcomes[outcome] = (outcomes[outcome] ?? 0) + 1);
  const sent = requests.map(async (request) => {
    let start = "";
    let outcome = "cancelled";
    try {
      const response = await subject.send(request, controller.signal);
      const reader = response.body?.getReader();
      controller.signal.addEventListener("abort", () => reader?.cancel().catch(() => {}));
      for (let part; !(part = await reader?.read() ?? { done: true }).done;) {
        if (start === "") start = new TextDecoder().decode(part.value?.subarray(0, keptBytesMax));
        [quietCount, isStarted] = [0, true];
        if (isOpen) outcome = outcomeOf(response, start);
      }
      if (!controller.signal.aborted) outcome = outcomeOf(response, start);
    } catch (error) {
      if (!controller.signal.aborted) outcome = `${error}`.replace(/\(.*/s, "");
    }
    record(outcome);
    pendingCount--;
  });
  const ended = Promise.all(sent);
  const wait = async (): Promise<void> => {
    for (quietCount = 0; pendingCount > 0; quietCount++) {
      const state = isStarted ? "started" : requests.length > 1 ? "unanswered" : "alone";
      if (isOpen && quietCount > quietPollCounts[state]) return;
      const limitMs = outcomes.served > 0 ? workMs : patience * workMs;
      if (subject.workMs() - startMs > limitMs) return;
      await Promise.race([ended, subject.sleep(pollMs)]);
    }
  };
  await wait();
  if (isOpen && pendingCount > 0) await fixture.rewrite(dataset).then(wait);
  controller.abort();
  await ended;
}

function outcomeOf({ status, headers }: Response, start: string): string {
  const grpcStatus = headers.get("grpc-status") ?? "0";
  if (grpcStatus !== "0") return `gRPC ${grpcStatus} ${headers.get("grpc-message")}`.slice(0, 120);
  // A batch reports a status for each operation.
  const inner = Number(/^\{"results":\[\{"status":(\d+)/.exec(start)?.[1] ?? status);
  if (inner < 300) return "served";
  return `${inner} ${/"(?:detail|message)":"([^"]*)/.exec(start)?.[1] ?? start}`.slice(0, 120)
    .replaceAll(/\d{4,}/g, "N");
}
