/**
 * Reads requests and builds responses with long lists, in time slices.
 *
 * A response takes several times the size of its values while it is built, and counts against the memory for
 * responses only once it is complete. So a thread builds one large response at a time.
 *
 * @module
 */
import {
  countBuffer,
  finishSteps,
  joinInSteps,
  runSteps,
  type Steps,
} from "../../../storage/env/mod.ts";
import type { parseBatchJson } from "../../formats/batch_json.ts";
import { BodySurvey, type SurveyLimits } from "../../formats/body_survey.ts";
import { formOfBody, mediaTypes } from "../../formats/forms.ts";
import { parseJsonInSteps } from "../../formats/json_steps.ts";
import { packInSteps, unpackInSteps } from "../../formats/message_pack.ts";
import { surveyMessagePack } from "../../formats/message_pack_survey.ts";
import { refuseRepeatedFields } from "../../formats/repeated_fields.ts";
import type { Exchange } from "./exchange.ts";
import type { Message } from "./request_parsing.ts";
import { parseExactJsonInSteps } from "../../formats/exact_json.ts";
import type { Exact, Json } from "../../formats/schema_types.ts";

/** Largest message that is processed in one turn of the event loop. */
const smallSizeBytesMax = 524_288;
/** An item of a list costs about as much time as this many bytes of a value. */
const itemSizeBytes = 128;
const chunkLength = 65_536;
const encoder = new TextEncoder();
/** The last large response in the queue of each server. Never rejects. */
const queues = new WeakMap<object, Promise<unknown>>();

/** What a route expects of a body that may be large. */
export interface MessageShape extends Pick<SurveyLimits, "fields" | "hasIndependentItems"> {
  /** A parser that is tried first for JSON. */
  readonly parseFast?: typeof parseBatchJson;
}

/** As `Exchange.readMessage`, for a body that may be large. */
export async function readLargeMessage(
  exchange: Exchange,
  sizeBytesMax: number,
  shape: MessageShape = {},
): Promise<Message> {
  const bytes = await exchange.resources.readBody({ sizeBytesMax, code: "request_too_large" });
  const parsing = parseLargeMessage(exchange, bytes, shape);
  const message = parsing instanceof Promise ? await parsing : parsing;
  if (message.form !== "json") return message;
  if (bytes.length <= smallSizeBytesMax) finishSteps(refuseRepeatedFields(bytes));
  else await runSteps(refuseRepeatedFields(bytes), exchange.context.clock);
  return message;
}

/**
 * As `Exchange.messageOf`, for a body that may be large. Numbers keep their digits.
 *
 * @param shape By default, that of any route.
 */
export function parseLargeMessage(
  exchange: Exchange,
  bytes: Uint8Array,
  shape: MessageShape = { hasIndependentItems: true },
): Message | Promise<Message> {
  if (bytes.length > exchange.resources.unscannedBytesMax) {
    return exchange.resources.memory.retrying(() => parseInSlices(exchange, bytes, shape));
  }
  const form = formOfBody(exchange.header("content-type"));
  exchange.asked = form === "json" ? shape.parseFast?.(bytes, false) : undefined;
  if (exchange.asked !== undefined) return { form, bytes, value: exchange.asked };
  // Even a small body needs several steps if it has thousands of long numbers.
  let rest: Steps<unknown> | undefined;
  const message = exchange.messageOf(bytes, (text) => {
    const steps = parseExactJsonInSteps(text);
    const { done, value } = steps.next();
    if (!done) rest = steps;
    return value;
  });
  return rest === undefined ? message : finishParsing(exchange, message, rest);
}

async function finishParsing(
  exchange: Exchange,
  message: Message,
  rest: Steps<unknown>,
): Promise<Message> {
  exchange.asked = await runSteps(rest, exchange.context.clock);
  return { ...message, value: exchange.asked };
}

async function parseInSlices(
  exchange: Exchange,
  bytes: Uint8Array,
  shape: MessageShape,
): Promise<Message> {
  const form = formOfBody(exchange.header("content-type"));
  const { clock, config: { valueSizeBytesMax } } = exchange.context;
  const survey = new BodySurvey({
    ...shape,
    valueSizeBytesMax,
    reserve: (heapBytes, itemCount) =>
      exchange.resources.memory.needForBody(bytes.length, { heapBytes, itemCount }),
  });
  // This turn may already have copied the body.
  await clock.yield();
  if (form === "msgpack") await runSteps(surveyMessagePack(bytes, survey), clock);
  const steps = form === "json"
    ? parseJsonInSteps(bytes, survey, undefined, shape.parseFast)
    : unpackInSteps(bytes, survey.skipped);
  exchange.asked = await runSteps(steps, clock);
  return { form, bytes, value: exchange.asked };
}

/** The list of a response, and how to build the response. */
export interface ListResponse<Item> {
  readonly items: readonly Item[];
  /** Returns the bytes that an item adds to the response. */
  sizeOf(item: Item): number;
  build(isLarge: boolean): Steps<Response>;
}

/** Builds a small response at once, and a large one in its turn. */
export function answerInSlices<Item>(
  exchange: Exchange,
  { items, sizeOf, build }: ListResponse<Item>,
): Response | Promise<Response> {
  let sizeBytes = 0;
  for (const item of items) sizeBytes += itemSizeBytes + sizeOf(item);
  if (sizeBytes <= smallSizeBytesMax) return finishSteps(build(false));
  const { context } = exchange;
  const response = Promise.resolve(queues.get(context)).then(async () => {
    await context.clock.yield();
    return await runSteps(build(true), context.clock);
  });
  queues.set(context, response.then(() => {}, () => {}));
  return response;
}

/** Returns a MessagePack response. */
export function* packedAnswer<Answer, const Given extends NoInfer<Answer> & object>(
  exchange: Exchange<Answer>,
  body: Exact<Given, Answer>,
  isLarge: boolean,
): Steps<Response> {
  if (!isLarge) return exchange.answerObject<Given>(body);
  exchange.answered = body;
  return exchange.answer(200, mediaTypes.msgpack[0], yield* joinInSteps(yield* packInSteps(body)));
}

/** Returns `body` as a JSON response, with the texts as the items of its empty `list`. */
export function* jsonAnswer<Answer, const Given extends NoInfer<Answer> & object>(
  exchange: Exchange<Answer>,
  body: Exact<Given, Answer>,
  { list, texts }: {
    readonly list: NoInfer<keyof Given & string>;
    readonly texts: Iterable<string | Uint8Array>;
  },
): Steps<Response> {
  const json = JSON.stringify(body);
  const opening = `"${list}":[`;
  const headLength = json.indexOf(opening) + opening.length;
  const tail = json.slice(headLength);
  const chunks: Uint8Array[] = [];
  let pending = json.slice(0, headLength);
  let separator = "";
  for (const text of texts) {
    pending += separator;
    separator = ",";
    if (typeof text === "string" && (pending += text).length < chunkLength) continue;
    chunks.push(encoder.encode(pending));
    if (typeof text !== "string") chunks.push(text);
    countBuffer(2 * pending.length);
    pending = "";
    yield;
  }
  if (chunks.length === 0) return exchange.answerJson(pending + tail as Json<Answer>);
  chunks.push(encoder.encode(pending + tail));
  return exchange.answerJson((yield* joinInSteps(chunks)) as Json<Answer>);
}
