/**
 * Lets a fixture store any value, also the invalid JSON that only earlier releases accepted.
 *
 * @module
 */
import { isValidJson } from "../../../server/formats/json_validity.ts";
import { verbatimPreference } from "../../../server/formats/preferences.ts";

/** Returns the headers of a `PUT` that stores the body. */
export function storingHeaders(body: BodyInit, type: string): Record<string, string> {
  const bytes = typeof body === "string" ? new TextEncoder().encode(body) : body;
  const isOld = /json/i.test(type) && bytes instanceof Uint8Array && !isValidJson(bytes);
  return { "content-type": type, ...isOld && { prefer: verbatimPreference } };
}
