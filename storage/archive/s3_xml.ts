/**
 * Reads the XML bodies of S3 responses.
 *
 * @module
 */
import { parseXml, XmlElement } from "npm:@rgrove/parse-xml@5.0.0";
import { ignoring } from "../env/mod.ts";

/** An element of a response; undefined if the body is not XML. */
export type S3Element = XmlElement | undefined;

/** Characters that XML 1.0 forbids, and references to them. S3 sends them if a key has them. */
const forbiddenCharacters =
  /[^\t\n\r -\ufffd]|&#x0*(?:[0-8bcef]|1[\da-f]|fff[ef]);|&#0*(?:[0-8]|1[124-9]|2\d|3[01]|6553[45]);/gi;

/** Returns the root element of a body, or undefined if it is not well-formed XML. */
export function parseS3Xml(bytes: Uint8Array): S3Element {
  // A slow copy is kept alive with whitespace.
  const text = new TextDecoder().decode(bytes).trim().replaceAll(forbiddenCharacters, "\ufffd");
  if (text === "") return undefined;
  return ignoring(Error, () => parseXml(text).root ?? undefined);
}

/** Returns the name of an element without its namespace prefix, or "". */
export function localNameOf(element: S3Element): string {
  return element?.name.slice(element.name.indexOf(":") + 1) ?? "";
}

/** Returns the child elements with one of some names, in document order. */
export function childrenOf(parent: S3Element, ...names: string[]): readonly XmlElement[] {
  return parent?.children.filter((child): child is XmlElement =>
    child instanceof XmlElement && names.includes(localNameOf(child))
  ) ?? [];
}

/** Returns the text of the first child element with a name, or "". */
export function fieldOf(parent: S3Element, name: string): string {
  return childrenOf(parent, name)[0]?.text ?? "";
}
