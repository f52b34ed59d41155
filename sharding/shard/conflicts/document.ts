/**
 * Documents: JSON objects and sets, as the policy `merge` reads them.
 *
 * An object has its fields as children. A **set** is an array of strings and numbers, each once: they are its
 * children. All else is a leaf, which keeps its text. So numbers keep their digits, and no name means anything here.
 *
 * Every cluster must read a value alike: never change the bounds.
 *
 * @module
 */
import { documentForm } from "../documents/fields.ts";
import { isJson } from "../model/numbers.ts";
import { valueBodyStart, valueContentType } from "../model/value.ts";
import type { Stamp } from "./write.ts";

/** A document, or a part of one. */
export interface Field {
  readonly kind: "object" | "set" | "leaf";
  /** JSON without spaces. */
  readonly text: string;
  /** By their names as JSON; members of a set by their texts. */
  readonly children: ReadonlyMap<string, Field>;
  /** The write that last changed it. That of an object is the one that made it. */
  readonly stamp: Stamp;
}

/** Size of the largest document. */
export const documentSizeBytesMax = 65_536;
/** Most values in a document, at any depth. */
export const fieldCountMax = 2_048;
const depthMax = 32;

const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]]|[^\s,:{}[\]]+/g;
const decoder = new TextDecoder("utf-8", { fatal: true });
const noChildren: Field["children"] = new Map();

/**
 * Reads the document in an envelope; undefined if it has none, or one beyond the bounds.
 *
 * @param stampAt Returns the stamp of a field by its place in {@linkcode fieldsIn}.
 * @param isExact Also accepts a BOM and `+json` types.
 */
export function readDocument(
  envelope: Uint8Array,
  stampAt: (place: number) => Stamp,
  isExact = false,
): Field | undefined {
  if (!isExact && isExtendedJson(envelope)) return undefined;
  const tokens = tokensOf(envelope);
  let next = 0;
  let valueCount = 0;
  let place = 0;
  const read = (depth: number): Field | undefined => {
    if (depth > depthMax || ++valueCount > fieldCountMax) return undefined;
    const token = tokens[next++];
    const ownPlace = place++;
    const stamp = stampAt(ownPlace);
    if (token !== "{" && token !== "[") return leafOf(plain(token), stamp);
    const parts: [string, Field][] = [];
    while (tokens[next] !== "}" && tokens[next] !== "]") {
      const name = token === "{" ? plain(tokens[next++]) : undefined;
      const child = read(depth + 1);
      if (child === undefined) return undefined;
      parts.push([name ?? child.text, child]);
    }
    next++;
    const children = new Map(parts);
    const isEachOnce = children.size === parts.length;
    if (token === "{") {
      return isEachOnce ? parentOf({ kind: "object", children, stamp }) : undefined;
    }
    const texts = parts.map(([text]) => text);
    if (isEachOnce && texts.every((text) => /^["\d-]/.test(text))) {
      return parentOf({ kind: "set", children, stamp });
    }
    place = ownPlace + 1;
    return leafOf(`[${texts.join(",")}]`, stamp);
  };
  const document = tokens.length === 0 ? undefined : read(0);
  return document?.kind === "leaf" ? undefined : document;
}

/** Returns whether a JSON value has a BOM or a type other than `application/json`. */
export function isExtendedJson(envelope: Uint8Array): boolean {
  return hasByteOrderMark(envelope) || !isJson(valueContentType(envelope, 0, envelope.length));
}

/** Returns whether the value in an envelope starts with a UTF-8 BOM. */
export function hasByteOrderMark(envelope: Uint8Array): boolean {
  const start = valueBodyStart(envelope, 0, envelope.length);
  return envelope[start] === 0xef && envelope[start + 1] === 0xbb && envelope[start + 2] === 0xbf;
}

/** Returns an object or a set with its text. */
export function parentOf({ kind, children, stamp }: Omit<Field, "text">): Field {
  const text = kind === "set"
    ? `[${[...children.keys()].join(",")}]`
    : `{${[...children].map(([name, child]) => `${name}:${child.text}`).join(",")}}`;
  return { kind, children, stamp, text };
}

/** Returns a field and all below it, each in front of its children. */
export function fieldsIn(field: Field, found: Field[] = []): Field[] {
  found.push(field);
  for (const child of field.children.values()) fieldsIn(child, found);
  return found;
}

function leafOf(text: string, stamp: Stamp): Field {
  return { kind: "leaf", text, children: noChildren, stamp };
}

/** Gives equal strings equal texts. */
function plain(token: string): string {
  return token.includes("\\") ? JSON.stringify(JSON.parse(token)) : token;
}

/** Returns the brackets, names and values of JSON; none for other bytes. */
function tokensOf(envelope: Uint8Array): readonly string[] {
  const body = envelope.subarray(valueBodyStart(envelope, 0, envelope.length));
  if (body.length > documentSizeBytesMax) return [];
  const contentType = valueContentType(envelope, 0, envelope.length);
  if (!isJson(contentType) && documentForm(contentType) !== "+json") return [];
  try {
    const text = decoder.decode(body);
    JSON.parse(text);
    return text.match(tokenPattern) ?? [];
  } catch (error) {
    // The decoder throws the second.
    if (error instanceof SyntaxError || error instanceof TypeError) return [];
    throw error;
  }
}
