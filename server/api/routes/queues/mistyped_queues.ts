/**
 * Refuses the queue names that are reserved in a path, and names the route that a wrong request resembles.
 *
 * A queue name may contain slashes, so `POST /v1/queue/mail/ack` would enqueue to `mail/ack`. After an unescaped
 * slash, the words of actions and the IDs of jobs are therefore reserved. `mail%2Fack` names that queue.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { type ProblemBody, RequestError } from "../../../formats/errors.ts";
import { parseItemName } from "../../../queues/formats/queue_item.ts";
import { excerpt } from "../../../formats/warnings.ts";

/** The route of each action, and its reserved words, which the API reference lists. */
const actions = {
  enqueue: {
    route: "POST /v1/queue/{queue}",
    words: "add enqueue push put send publish",
  },
  take: {
    route: "POST /v1/queue/{queue}/take",
    words: "take pop poll pull dequeue receive reserve claim lease fetch consume next get",
  },
  acknowledge: {
    route: "DELETE /v1/queue/{queue}/{id}",
    words: "ack acknowledge complete done finish delete",
  },
  extend: { route: "PUT /v1/queue/{queue}/{id}", words: "extend renew touch heartbeat keep" },
  release: { route: "POST /v1/queues/{queue}/release", words: "release nack fail reject retry" },
  redrive: { route: "POST /v1/queues/{queue}/redrive", words: "redrive requeue" },
  purge: { route: "POST /v1/queues/{queue}/purge", words: "purge clear drain flush" },
  adopt: { route: "POST /v1/queues/{queue}/adopt", words: "adopt" },
  "count jobs": { route: "GET /v1/queue/{queue}", words: "stats status depth count size length" },
  "list jobs": { route: "GET /v1/queue/{queue}?peek=10", words: "peek list" },
  "inspect a job": { route: "GET /v1/queues/{queue}/jobs/{jobId}", words: "inspect" },
  "cancel a job": { route: "DELETE /v1/queues/{queue}/jobs/{jobId}", words: "cancel remove" },
} as const;

type Action = keyof typeof actions;

/** What a path seems to ask for. */
interface Guess {
  readonly action: Action;
  /** As in the path. */
  readonly queue: string;
}

const actionsByWord: ReadonlyMap<string, Action> = new Map(
  Object.entries(actions).flatMap(([action, { words }]) =>
    words.split(" ").map((word) => [word, action as Action] as const)
  ),
);
/** Parameters that identify an action. */
const actionsByField: ReadonlyMap<string, Action> = new Map([
  ["wait", "take"],
  ["for", "take"],
  ["lease", "take"],
  ["limit", "take"],
  ["exact", "take"],
  ["state", "purge"],
  ["from", "adopt"],
  ["before", "redrive"],
  ["peek", "list jobs"],
]);
const actionsByMethod: ReadonlyMap<string, Action> = new Map([
  ["POST", "enqueue"],
  ["PUT", "enqueue"],
  ["DELETE", "purge"],
]);
const nameStart = "/v1/queue/".length;

/**
 * Checks the queue name in the path of an enqueue or a count.
 *
 * @param options.isEmpty Set for an enqueue without a payload, which any misspelled action would be.
 * @throws {RequestError} `invalid_request`.
 */
export function checkQueuePath({ path, method }: Exchange, { isEmpty = false } = {}): void {
  const name = path.slice(nameStart).replace(/\/$/, "");
  if (!name.includes("/")) return;
  const guess = guessFromPath(name.split("/"), method);
  if (guess === undefined && !isEmpty) return;
  const reason = guess === undefined
    ? "the job is empty, and the name has an unescaped slash"
    : `its end is reserved; ${adviceOf(guess)}`;
  throw new RequestError(
    "invalid_request",
    `Cannot use the queue ${
      excerpt(name)
    }: ${reason}. If that is its name, write its slashes as %2F`,
  );
}

/** Responds with an error of an enqueue. If it rejects a parameter of another route, it names that route. */
export function answerEnqueueProblem(exchange: Exchange, problem: ProblemBody): Response {
  const action = actionsByField.get(String(problem.parameter));
  const advice = action === undefined ? "" : routeAdvice(exchange, action);
  return exchange.answerProblem({ ...problem, detail: problem.detail + advice });
}

/** Responds with an error of an extension. One that is invalid and names no job was probably meant to enqueue. */
export function answerExtendProblem(exchange: Exchange, problem: ProblemBody): Response {
  const { path } = exchange;
  const isMistyped = problem.code === "invalid_request" &&
    parseItemName(path.slice(path.lastIndexOf("/") + 1)) === undefined;
  const advice = isMistyped ? routeAdvice(exchange) : "";
  return exchange.answerProblem({ ...problem, detail: problem.detail + advice });
}

/**
 * For a request that fits no route, returns the end of the error message, which names the queue route that it
 * resembles. It is empty for a path that is not about queues.
 *
 * @param fallback The action to suggest if the path has no hint. By default, it depends on the method.
 */
export function routeAdvice({ path, request: { method } }: Exchange, fallback?: Action): string {
  const name = /^(?:\/v1)?\/queues?(?:\/|$)(.*)/i.exec(path)?.[1];
  if (name === undefined) return "";
  const action = fallback ?? actionsByMethod.get(method) ?? "count jobs";
  const guess = guessFromPath(name.split("/"), method) ??
    { action, queue: name.replace(/\/$/, "") || "{queue}" };
  return `; ${adviceOf(guess)}`;
}

/** Recognizes a verb, an item ID or `jobs/ID` after the name of a queue. */
function guessFromPath(given: readonly string[], method: string): Guess | undefined {
  const segments = given.at(-1) === "" ? given.slice(0, -1) : given;
  const last = segments.length - 1;
  const queueBefore = (end: number): string => segments.slice(0, end).join("/");
  const actionAt = (at: number) =>
    at > 0 ? actionsByWord.get(segments[at].toLowerCase()) : undefined;
  const isItemIdAt = (at: number): boolean => at > 0 && parseItemName(segments[at]) !== undefined;
  const isJobsAt = (at: number): boolean => at > 0 && /^jobs?$/i.test(segments[at]);
  const verb = actionAt(last);
  if (verb !== undefined) {
    const end = isJobsAt(last - 2) ? last - 2 : isItemIdAt(last - 1) ? last - 1 : last;
    return { action: verb, queue: queueBefore(end) };
  }
  // `shop/jobs/mail` is a usual name of a queue, so `jobs` alone is not reserved.
  if (isJobsAt(last - 1) && (method === "DELETE" || isItemIdAt(last))) {
    const action = method === "DELETE" ? "cancel a job" : "inspect a job";
    return { action, queue: queueBefore(last - 1) };
  }
  if (!isItemIdAt(last)) return undefined;
  const before = actionAt(last - 1);
  if (before !== undefined) return { action: before, queue: queueBefore(last - 1) };
  const action = method === "DELETE"
    ? "acknowledge"
    : method === "GET"
    ? "inspect a job"
    : "extend";
  return { action, queue: queueBefore(last) };
}

function adviceOf({ action, queue }: Guess): string {
  const routeOf = (one: Action): string =>
    actions[one].route.replace("{queue}", () => excerpt(queue));
  const other = action === "extend" ? `, or to acknowledge, ${routeOf("acknowledge")}` : "";
  return `to ${action}, use ${routeOf(action)}${other}`;
}
