/**
 * Forms of bodies and their media types, and the choice between them by `Accept` (RFC 9110, section
 * 12.5.1).
 *
 * @module
 */
import { RequestError } from "./errors.ts";

/** Form of a body. */
export type BodyForm = "json" | "msgpack" | "ndjson" | "events" | "html" | "text" | "bytes";

/** Media types by form. Answers carry the first one. */
export const mediaTypes: Readonly<Record<BodyForm, readonly string[]>> = {
  json: ["application/json"],
  msgpack: ["application/msgpack", "application/x-msgpack", "application/vnd.msgpack"],
  ndjson: ["application/x-ndjson", "application/ndjson"],
  events: ["text/event-stream"],
  html: ["text/html"],
  text: ["text/plain"],
  bytes: ["*/*"],
};

/** Media types of the bodies of `PATCH`. */
export const mergeType = "application/merge-patch+json";
export const patchType = "application/json-patch+json";
/** For generated clients, which send one type: an array is a JSON Patch, and anything else a merge patch. */
export const eitherPatchType = "application/vnd.ankylo.patch+json";
export const acceptPatch = `${mergeType}, ${patchType}`;

const rangeCountMax = 64;

/** The last negotiation. Most clients send the same `Accept` with every request. */
let negotiated: { accept: string; offered: readonly BodyForm[]; form: BodyForm } | undefined;

/**
 * Returns the form that the client prefers; the first one offered if it has no preference.
 *
 * @param accept The `Accept` header.
 * @throws {RequestError} `not_acceptable` if the client takes none of them.
 */
export function negotiate(accept: string | null, offered: readonly BodyForm[]): BodyForm {
  if (accept === null || accept === "*/*" || accept === "") return offered[0];
  if (accept !== negotiated?.accept || offered !== negotiated.offered) {
    negotiated = { accept, offered, form: preferredForm(accept, offered) };
  }
  return negotiated.form;
}

function preferredForm(accept: string, offered: readonly BodyForm[]): BodyForm {
  const ranges = accept.toLowerCase().split(",").slice(0, rangeCountMax).map(parseRange);
  const qualities = offered.map((form) => qualityOf(form, ranges));
  const best = Math.max(...qualities);
  if (best > 0) return offered[qualities.indexOf(best)];
  const types = offered.map((form) => mediaTypes[form][0]);
  throw new RequestError(
    "not_acceptable",
    `Cannot respond with ${accept.slice(0, 200)}: the supported types are ${types.join(", ")}`,
    { acceptable: types },
  );
}

/**
 * Returns the form of a request body.
 *
 * A body without a type is refused: a browser sends one to any site without asking it first.
 *
 * @throws {RequestError} `unsupported_media_type`.
 */
export function formOfBody(contentType: string | null): "json" | "msgpack" {
  if (contentType === "application/json") return "json";
  const essence = (contentType ?? "").split(";", 1)[0].trim().toLowerCase();
  if (mediaTypes.json.includes(essence)) return "json";
  if (mediaTypes.msgpack.includes(essence)) return "msgpack";
  const found = essence === "" ? "it has no type" : `its type is ${essence.slice(0, 100)}`;
  throw new RequestError(
    "unsupported_media_type",
    `Cannot read the body: ${found}, and must be application/json or application/msgpack; with curl ` +
      "add -H 'content-type: application/json'",
    { header: "Content-Type" },
  );
}

interface MediaRange {
  readonly type: string;
  readonly quality: number;
}

function parseRange(text: string): MediaRange {
  const [type, ...parameters] = text.split(";").map((part) => part.trim());
  const quality = parameters.find((parameter) => parameter.startsWith("q="));
  const value = quality === undefined ? 1 : Number(quality.slice(2));
  return { type, quality: value >= 0 && value <= 1 ? value : 0 };
}

/** Returns the quality of the most specific range that fits; 0 if none does. */
function qualityOf(form: BodyForm, ranges: readonly MediaRange[]): number {
  const types = mediaTypes[form];
  const family = types[0].replace(/\/.*/, "/*");
  const fitting = ranges.find(({ type }) => types.includes(type)) ??
    ranges.find(({ type }) => type === family) ?? ranges.find(({ type }) => type === "*/*");
  return fitting?.quality ?? 0;
}
