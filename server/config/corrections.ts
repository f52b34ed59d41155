/**
 * Guesses what was meant by a text setting that was refused.
 *
 * @module
 */
import type { ConfigField } from "./field.ts";
import { isSetting } from "./settings.ts";
import { isLoopback, parseHostPort } from "./values.ts";

/** Returns the end of the error message: the reason and a value that the field accepts, or "". */
export function correctionOf(field: ConfigField, given: string): string {
  if (field.pattern === undefined) return "";
  const text = given.trim().replace(/^(["'])(.*)\1$/, "$2");
  // A secret is never repeated.
  if (field.isSecret) {
    return /^bearer\s/i.test(text) ? '; leave out the word "Bearer"' : "";
  }
  if (isSetting(field, "corsOrigin") && /[*,]|\s+http/.test(text)) {
    return "; only one origin can be allowed, and wildcards are not supported";
  }
  const [reason, meant] = guess(field, text);
  return field.pattern.test(meant) ? `; ${reason}did you mean ${meant}?` : "";
}

function guess(field: ConfigField, text: string): readonly [reason: string, meant: string] {
  if (isSetting(field, "corsOrigin")) {
    const url = URL.parse(withScheme(text));
    const hasPath = /[^/]\/(?!\/)/.test(text);
    return [hasPath ? "an origin has no path or trailing slash: " : "", url?.origin ?? ""];
  }
  if (isSetting(field, "advertise")) return ["", text.includes("@") ? "" : withScheme(text)];
  if (isSetting(field, "cluster")) return guessMembers(text);
  if (isSetting(field, "partitionKey")) {
    return ["", text.toLowerCase().replace(/^(?:segments?)?[\s:=]*(?=\d)/, "segments=")];
  }
  if (isSetting(field, "httpWorkers")) return ["", /^(?:off|none|false)$/i.test(text) ? "0" : text];
  return ["", text.replaceAll(/[^\w.-]+/g, "-").replace(/^[._-]+|-+$/g, "")];
}

function withScheme(text: string): string {
  if (text.includes("://")) return text;
  return `${isLoopback(text.split(/[:/]/)[0]) ? "http" : "https"}://${text}`;
}

function guessMembers(text: string): readonly [reason: string, meant: string] {
  const parts = text.replaceAll(/\s*=\s*/g, "=").split(/[\s,;]+/).filter((part) => part !== "");
  const members = parts.map((part, place) => {
    const [, name = `node${place + 1}`, address = ""] =
      /^(?:([^=]+)=)?(?:\w+:\/\/)?(.*?)\/?$/.exec(part) ?? [];
    return parseHostPort(address) === undefined ? "" : `${name}=${address}`;
  });
  const hasNames = parts.every((part) => part.includes("="));
  return [hasNames ? "" : "each address needs the --name of its node: ", members.join(",")];
}
