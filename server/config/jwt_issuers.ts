/**
 * Reads `--jwt-issuers-file`: the issuers whose JWTs are accepted, and the token that each subject stands for.
 *
 * @module
 */
import { hash } from "node:crypto";
import { dirname, resolve } from "node:path";
import { errorText } from "../../storage/env/mod.ts";
import { refuse, type ServerConfig } from "./config.ts";
import { readTextFile } from "./text_file.ts";
import { isLoopback } from "./values.ts";

/** Maps subjects to a token. */
export interface JwtRule {
  /** A whole subject, or a prefix with a final `*`. */
  readonly subject: string;
  /** The name of a token that the API has issued. */
  readonly token: string;
}

/** An issuer, for one audience. Plain data, which threads pass on. */
export interface JwtIssuer {
  readonly issuer: string;
  readonly audience: string;
  /** The URL or the absolute path of its JSON Web Key Set. */
  readonly keys: string;
  /** A further CA for that URL. */
  readonly caFile?: string;
  /** A bearer token for that URL. */
  readonly tokenFile?: string;
  /** The first match applies. */
  readonly rules: readonly JwtRule[];
}

const issuerCountMax = 16;
const ruleCountMax = 10_000;
const tokenName = /^(?!ank_)[\w.-]{1,64}$/;

/** Returns the configured issuers; none without the setting. @throws {ConfigError} */
export function readJwtIssuers(config: ServerConfig): readonly JwtIssuer[] {
  const path = config.text("jwtIssuersFile");
  if (path === undefined) return [];
  try {
    const list = listOf(JSON.parse(readTextFile(path)), "the file", issuerCountMax);
    return list.map((entry) => issuerOf(entry, dirname(path)));
  } catch (error) {
    // A parser's message quotes the text, and the path may be that of a secret by mistake.
    const found = error instanceof SyntaxError ? "it is not valid JSON" : errorText(error);
    throw refuse(config, "jwtIssuersFile", found.replaceAll(/\s+/g, " "));
  }
}

/** Returns a digest of what members must agree on. The location of the keys may differ between machines. */
export function jwtRulesDigest(issuers: readonly JwtIssuer[]): string {
  const terms = issuers.map(({ issuer, audience, rules }) => [issuer, audience, rules]);
  return `rules ${hash("sha256", JSON.stringify(terms)).slice(0, 16)}`;
}

/** Tells whether `keys` is a URL, and not a path. */
export function isKeysUrl(keys: string): boolean {
  return /^[a-z][a-z\d+.-]*:\/\//i.test(keys);
}

function issuerOf(entry: unknown, directory: string): JwtIssuer {
  const fields = fieldsOf(entry, ["issuer", "audience", "keys", "caFile", "tokenFile", "rules"]);
  const keys = textOf(fields, "keys");
  if (isKeysUrl(keys)) checkUrl(keys);
  const pathOf = (name: string): string | undefined => {
    if (fields[name] === undefined) return undefined;
    if (!isKeysUrl(keys)) throw new Error(`${name} applies only if keys is a URL`);
    return resolve(directory, textOf(fields, name));
  };
  return {
    issuer: textOf(fields, "issuer"),
    audience: textOf(fields, "audience"),
    keys: isKeysUrl(keys) ? keys : resolve(directory, keys),
    caFile: pathOf("caFile"),
    tokenFile: pathOf("tokenFile"),
    rules: listOf(fields.rules, "rules", ruleCountMax).map(ruleOf),
  };
}

function checkUrl(keys: string): void {
  const url = URL.parse(keys);
  const isLocal = url?.protocol === "http:" && isLoopback(url.hostname.replaceAll(/[[\]]/g, ""));
  if (url === null || (url.protocol !== "https:" && !isLocal)) {
    throw new Error("keys must be a path or an https:// URL; http:// is allowed only on loopback");
  }
  if (url.username + url.password !== "") {
    throw new Error("keys must not contain credentials; use tokenFile");
  }
}

function ruleOf(entry: unknown): JwtRule {
  const fields = fieldsOf(entry, ["subject", "token"]);
  const rule = { subject: textOf(fields, "subject"), token: textOf(fields, "token") };
  if (rule.subject.slice(0, -1).includes("*")) {
    throw new Error(`the subject ${rule.subject} may have * only at its end`);
  }
  if (!tokenName.test(rule.token)) {
    throw new Error(`the rule for ${rule.subject} needs a token's name (not its secret)`);
  }
  return rule;
}

function fieldsOf(entry: unknown, names: readonly string[]): Readonly<Record<string, unknown>> {
  const expected = `expected an object with ${names.join(", ")}`;
  if (typeof entry !== "object" || entry === null || Array.isArray(entry)) {
    throw new Error(expected);
  }
  const unknown = Object.keys(entry).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`unknown field ${unknown}; ${expected}`);
  return { ...entry };
}

function textOf(fields: Readonly<Record<string, unknown>>, name: string): string {
  const value = fields[name];
  if (typeof value === "string" && value !== "") return value;
  throw new Error(`${name} must be a string that is not empty`);
}

function listOf(value: unknown, name: string, countMax: number): readonly unknown[] {
  if (Array.isArray(value) && value.length > 0 && value.length <= countMax) return value;
  throw new Error(`${name} must be an array of 1 to ${countMax} objects`);
}
