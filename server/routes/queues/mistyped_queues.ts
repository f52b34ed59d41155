/**
 * Recognizes requests that were meant for another queue route, and names that route.
 *
 * A queue name may contain slashes, so every `POST /v1/queue/...` is a valid enqueue, and a program may have a queue
 * named `mail/release`. A request is therefore refused only if it cannot be a job. Otherwise it gets a warning, which
 * an escaped slash (`mail%2Frelease`) avoids.
 *
 * @module
 */
import { tryParseJson } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { type ProblemBody, RequestError } from "../../wire/errors.ts";
import { parseItemName } from "../../queues/formats/queue_item.ts";
import { excerpt } from "../../wire/warnings.ts";

/** The route of each action, and the words that people try for it. */
const actions = {
  enqueue: {
    route: "POST /v1/queue/{queue}",
    words: "add enqueue push put send publish jobs job items messages",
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
  readonly hasItemId?: boolean;
}

const actionsByWord: ReadonlyMap<string, Action> = new Map(
  Object.entries(actions).flatMap(([action, { words }]) =>
    words.split(" ").map((word) => [word, action as Action] as const)
  ),
);
/** Parameters and body fields that identify an action. */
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
/** Words that are also recognized with a typing error. */
const mainWords: readonly string[] = ["take", "release", "redrive", "purge", "extend", "stats"];
const releaseFields: readonly string[] = [
  "id",
  "reason",
  "delay",
  "dead",
  "interrupted",
  "refused",
];
const nameStart = "/v1/queue/".length;
/** A larger body is taken for a job without being parsed. */
const argumentsSizeBytesMax = 1_024;
const decoder = new TextDecoder();

/**
 * Checks the path of an enqueue, before anything is written.
 *
 * @throws {RequestError} `invalid_request` if the request is addressed to an item and carries no job.
 */
export function checkEnqueuePath(exchange: Exchange, body: Uint8Array): void {
  const { path } = exchange;
  if (body.length > 0 && !path.includes("/", nameStart)) return;
  const name = path.slice(nameStart);
  const exact = guessFromPath(name.split("/"), "POST");
  const near = guessFromNearMiss(name);
  if (exact === undefined && near === undefined) return;
  const content = contentOf(body);
  const guess = exact ?? (content === "job" ? undefined : near);
  if (guess === undefined) return;
  if (content === "item" || (content === "nothing" && guess.hasItemId)) {
    const message = `Cannot enqueue to ${excerpt(name)}: the request refers to an existing job`;
    throw new RequestError("invalid_request", `${message}; ${adviceOf(guess)}`);
  }
  const confirmation = content === "job" ? "; if the name is right, write its slashes as %2F" : "";
  const text = `this path enqueues to a queue named ${excerpt(name)}; ${
    adviceOf(guess)
  }${confirmation}`;
  exchange.warn("mistyped_queue", text);
}

/** Warns of a request that found no queue or no item, if its path resembles another route. */
export function warnOfMistypedPath(exchange: Exchange): void {
  const { path, request: { method } } = exchange;
  const guess = guessFromPath(path.slice(nameStart).split("/"), method);
  if (guess === undefined || (method === "DELETE" && guess.action === "acknowledge")) return;
  exchange.warn("mistyped_queue", `nothing was found at this path; ${adviceOf(guess)}`);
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
  const guess = guessFromPath(name.split("/"), method) ?? guessFromNearMiss(name) ??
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
    const hasItemId = isItemIdAt(last - 1);
    const end = isJobsAt(last - 2) ? last - 2 : hasItemId ? last - 1 : last;
    const action = verb === "enqueue" && method === "GET" ? "list jobs" : verb;
    return { action, queue: queueBefore(end), hasItemId };
  }
  const hasItemId = isItemIdAt(last);
  if (isJobsAt(last - 1)) {
    const action = method === "DELETE" ? "cancel a job" : "inspect a job";
    return { action, queue: queueBefore(last - 1), hasItemId };
  }
  if (!hasItemId) return undefined;
  const before = actionAt(last - 1);
  if (before !== undefined) return { action: before, queue: queueBefore(last - 1), hasItemId };
  const action = method === "DELETE"
    ? "acknowledge"
    : method === "GET"
    ? "inspect a job"
    : "extend";
  return { action, queue: queueBefore(last), hasItemId };
}

/** Recognizes `mail/tkae`, `mail:take`, `mail%2Ftake`, `mail/take&wait=5s`, `mail/take/5` and `take/mail`. */
function guessFromNearMiss(name: string): Guess | undefined {
  const separator = /((?:%[0-9a-f]{2}|[/:.;,&=+])+)/i;
  // Words are at the even indexes.
  const parts = name.split(separator);
  for (let at = parts.length - 1; at >= 0; at -= 2) {
    const word = parts[at].toLowerCase();
    const known = word === "ack" ? word : mainWords.find((one) => isWithinOneEdit(word, one));
    const action = actionsByWord.get(known ?? "");
    if (action === undefined || (parts.length === 1 && word !== "take")) continue;
    const queue = (at === 0 ? parts.slice(2) : parts.slice(0, at - 1)).join("");
    return { action, queue: queue === "" ? "{queue}" : queue };
  }
  const [, queue, field] = /^(.+?)(?:[/&]|%3F)(\w+)(?:=|%3D)/i.exec(name) ?? [];
  const action = actionsByField.get(field);
  return action && { action, queue };
}

/** Counts an insertion, a deletion, a substitution or a swap of neighbors as one edit. */
function isWithinOneEdit(a: string, b: string): boolean {
  if (Math.abs(a.length - b.length) > 1) return false;
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  const isEqualAfter = (skipA: number, skipB: number): boolean =>
    a.slice(at + skipA) === b.slice(at + skipB);
  return isEqualAfter(1, 1) || isEqualAfter(1, 0) || isEqualAfter(0, 1) ||
    (a[at] === b[at + 1] && a[at + 1] === b[at] && isEqualAfter(2, 2));
}

/** Tells a job from the arguments of a release (`item`), and from an empty body or those of a take (`nothing`). */
function contentOf(body: Uint8Array): "job" | "item" | "nothing" {
  if (body.length === 0) return "nothing";
  if (body.length > argumentsSizeBytesMax) return "job";
  const fields = tryParseJson(decoder.decode(body)) as Record<string, unknown> | null | undefined;
  if (typeof fields !== "object" || fields === null || Array.isArray(fields)) return "job";
  const names = Object.keys(fields);
  if (names.every((name) => actionsByField.has(name))) return "nothing";
  const isItem = typeof fields.id === "string" &&
    parseItemName(fields.id.replace(/^dead\//, "")) !== undefined;
  return isItem && names.every((name) => releaseFields.includes(name)) ? "item" : "job";
}

function adviceOf({ action, queue }: Guess): string {
  const routeOf = (one: Action): string =>
    actions[one].route.replace("{queue}", () => excerpt(queue));
  const other = action === "extend" ? `, or to acknowledge, ${routeOf("acknowledge")}` : "";
  return `to ${action}, use ${routeOf(action)}${other}`;
}
