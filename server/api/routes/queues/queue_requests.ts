/**
 * What the routes of queues share: queue names in requests, and items in responses.
 *
 * @module
 */
import { mapInSteps, type Steps } from "../../../../storage/env/mod.ts";
import type { NewValue, RightLevel } from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
} from "../../../requests/exchange/large_messages.ts";
import { contentJson, contentObject, type EntryShape } from "../../../formats/entries.ts";
import { RequestError } from "../../../formats/errors.ts";
import { keyText } from "../../../formats/keys.ts";
import { keySizeBytesMax } from "../../../formats/limits.ts";
import { deadFolder, itemName } from "../../../queues/formats/queue_item.ts";
import { described, valueProperties } from "../../../formats/schemas.ts";
import { percentDecode } from "../../../formats/url.ts";
import { warnOfUnportableJson } from "../keys/portability_warnings.ts";
import { wellFormedJson } from "../../../formats/portable_json.ts";
import type { Fits, Json } from "../../../formats/schema_types.ts";

/** An item in a response. */
export interface ShownItem<Fields = object> {
  readonly id: string;
  readonly value: NewValue;
  /** Those that are undefined are left out. */
  readonly fields: Fields;
}

type ItemBody<Fields> = { id: string; value?: unknown; contentType: string } & Fields;

/** How the paths of enqueues and deliveries begin. */
export const pathPrefix = "/v1/queue/";

/** The default job lease. */
export const holdMsDefault = 30_000;

/** Schema of an item's ID. */
export const id = described("string", "Identifies a delivery; changes with each lease");

/** Schema of a job's ID. */
export const jobId = described("string", "Job ID; stays the same in every state");

/** Schema of a job's state. */
export const state = { enum: ["ready", "delayed", "running", "dead"] } as const;

/** Schema of what an enqueue with `replace` has done. */
export const outcome = described(
  { enum: ["added", "replaced", "rerun"] },
  "With replace: whether the ID was free, a waiting job was replaced, or a running one runs once more",
);

/** Schema of the mark of a replaced, running job. */
export const rerun = described("boolean", "True if it runs once more, with this value");

/** Schema of a job's attempts. */
export const tries = described(
  "integer",
  "Delivery attempts so far; for a dead job those that it made, or 0 if it died before 0.7.0",
);

/** Schema of a job's count of refusals. */
export const refusals = described(
  "integer",
  "Consecutive runs that were released as refused",
);

/** Schema of the owner of a remote job. */
export const cluster = described("string", "The linked cluster that runs the job");

/** Returns a job's ID for a response. */
export function jobIdText(bytes: string | undefined): string | undefined {
  return bytes && keyText(bytes);
}

/** Properties of every item in a response. */
export const itemProperties = {
  id,
  "jobId?": jobId,
  ...valueProperties,
  contentType: "string",
  "reason?": described("string", "Why a worker last released the job"),
} as const;

/** The longest end that the key of an item has. */
const nameSizeBytesMax = deadFolder.length +
  itemName({ due: 0, serial: "00000000", tryCount: 0 }).length;

/** Returns the beginning of the keys of a queue. @throws {RequestError} `invalid_request`, `forbidden`, `key_too_large`. */
export function prefixOf({ caller }: Exchange, queue: string, level: RightLevel = "write"): string {
  const name = queue.replace(/\/$/, "");
  if (name === "") throw new RequestError("invalid_request", "Cannot use a queue without a name");
  caller.rights.checkKey(level, `${name}/`);
  const sizeBytesMax = keySizeBytesMax - nameSizeBytesMax - 1;
  if (name.length <= sizeBytesMax) return `${name}/`;
  const message = `Cannot use a queue of ${name.length} bytes: the limit is ${sizeBytesMax}`;
  throw new RequestError("key_too_large", message, { limit: sizeBytesMax });
}

/** As `prefixOf`, for the queue that follows the first two segments of the path. */
export function prefixInPath(
  exchange: Exchange,
  { ending = "", level }: { readonly ending?: string; readonly level?: RightLevel } = {},
): string {
  const { path } = exchange;
  const name = path.slice(path.indexOf("/", "/v1/".length) + 1, path.length - ending.length);
  return prefixOf(exchange, percentDecode(name, "the queue"), level);
}

/** Responds with one item. */
export function answerItem<Answer, Fields extends object>(
  exchange: Exchange<Answer>,
  item: ShownItem<Fields> & Fits<ItemBody<Fields>, Answer>,
  shape: EntryShape,
): Response {
  warnOfUnportableJson(exchange, item.value, shape);
  return exchange.form === "msgpack"
    ? (exchange as Exchange<unknown>).answerObject(itemObject(item, shape))
    : exchange.answerJson(itemJson(item, shape) as Json<Answer>);
}

/** Responds with the list `items`, after the fields of `head`. */
export function answerItems<Answer, Fields extends object, Head extends object>(
  exchange: Exchange<Answer>,
  items: readonly ShownItem<Fields>[] & Fits<Head & { items: ItemBody<Fields>[] }, Answer>,
  { head, ...shape }: EntryShape & { readonly head?: Head },
): Response | Promise<Response> {
  const untyped = exchange as Exchange<unknown> as Exchange<{ items: object[] }>;
  const sizeOf = ({ value }: ShownItem): number => value.bytes.length;
  function* build(isLarge: boolean): Steps<Response> {
    if (exchange.form === "msgpack") {
      const objects = items.map((one) => itemObject(one, shape));
      return yield* packedAnswer(untyped, { ...head as object, items: objects }, isLarge);
    }
    yield* mapInSteps(
      items,
      ({ value }) => warnOfUnportableJson(exchange, value, shape),
      (_, one) => sizeOf(one),
    );
    const body: { items: object[] } = JSON.parse(wellFormedJson({ ...head, items: [] }));
    const texts = items.values().map((one) => itemJson(one, shape));
    return yield* jsonAnswer(untyped, body, { list: "items", texts });
  }
  return answerInSlices(exchange, { items, sizeOf, build });
}

const unversioned = { version: 0, expiresAt: undefined };

function itemObject({ id, value, fields }: ShownItem, shape: EntryShape): object {
  const given = Object.entries(fields).filter(([, field]) => field !== undefined);
  return {
    id,
    ...contentObject({ ...value, ...unversioned }, shape),
    ...Object.fromEntries(given),
  };
}

function itemJson({ id, value, fields }: ShownItem, shape: EntryShape): string {
  const content = contentJson({ ...value, ...unversioned }, shape);
  return `{"id":"${id}",${content},${wellFormedJson(fields).slice(1)}`;
}
