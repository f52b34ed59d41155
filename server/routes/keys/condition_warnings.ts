/**
 * Recognizes conditions that are written as in SQL. Most of them are valid, but compare with unintended text.
 *
 * An operand that is a JSON string is never suspect, so quoting silences a false warning.
 *
 * @module
 */
import { tryParseJson } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt } from "../../wire/warnings.ts";

type Rule = readonly [pattern: RegExp, advice: string];

/** Longer conditions are not typed by hand, and a transaction may have thousands. */
const lengthMax = 512;
/** A plain field and an integer, a word or simple quoted text, which need no further look. */
const usualPattern =
  /^!?[\w.]+(?:(?:[<>!^]?=|[<>])(?:-?\d+|(?!null|true|false)[a-z]+|"[^"\\]*"))?$/i;
const quoted = String.raw`"(?:[^"\\]|\\.)*"`;
const partsPattern = new RegExp(`^!?((?:${quoted}|[^=<>:!^"])*)(!=|<=|>=|\\^=|[=<>:])?(.*)$`, "s");
/** A comparison with a number, which no rule matches. */
const plainPattern = /^[\w.]+(?:[<>]=?|!?=)-?\d+(?:\.\d+)?$/;
const quotedPattern = new RegExp(quoted, "g");
const itemPattern = new RegExp(`(${quoted}|[^,]*),`, "gy");
const numberPattern = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;
/** The start of another condition. All repetitions are bounded, so matching takes linear time. */
const comparison = String
  .raw`[(!]?[\w$@."/-]{1,64}(?:\s{0,4}(?:[=<>:]|[!^]=)|\s(?:is|in|not|like|between)\b)`;

const absence = "write !a for a field that is null or absent, and a for any other";
const list = "write a list as a:1,2, without brackets or spaces";
const conjunction = "pass each condition separately; all must hold";
const disjunction = "there is no OR, but a:1,2 matches any of several values";
const wildcard = "there are no wildcards, but a^=text matches a prefix";
const numbers = "write numbers as in JSON, such as 0.5 or 1000";
const spaces = "remove the spaces around the operator and the values";

/** For the text before the operator. These conditions are rejected as well. */
const fieldRules: readonly Rule[] = [
  [/\sis\s/i, `${absence}; compare others with =`],
  [/\snot\s{1,4}in\b/i, "write one a!=1 for each excluded value"],
  [/\sin\s{0,4}[([]/i, list],
  [/\si?like\s/i, wildcard],
  [/\sbetween\s/i, "write two conditions, a>=1 and a<=2"],
  [/^\s{0,4}not[\s(]/i, "negate with a!=1, or with !a for an absent field"],
  [/^\s{0,4}where\s/i, "omit WHERE"],
  [/\sand\s/i, conjunction],
  [/\sor\s/i, disjunction],
  [/[()]/, "there are no functions or parentheses"],
  [/^['`[‘“]/, "write a field's name plain, or in double quotes"],
  [/^\s|\s$/, spaces],
];

/** For the operator and all that follows it. */
const operatorRules: readonly Rule[] = [
  [/^(?:<>|!==|=!)/, "write != for not equal"],
  [/^(?:==|<=>|:=)/, "write = for equal"],
  [/^(?:=[<>]|:[<>])/, "the comparisons are <, <=, > and >="],
  [/^=~/, wildcard],
  [/^[<>]=?(?:[+$€£]\d+(?:\.\d+)?|\$?-?\d{1,3}(?:,\d{3})+(?:\.\d+)?)$/, numbers],
  [/^[<>]=?\d+(?:\.\d+)?[+*]\d+(?:\.\d+)?$/, "there is no arithmetic; write the value itself"],
  [/^::/, "there are no casts"],
  [/^:\s{0,4}[([{]|^!?=\s{0,4}(?:any\s?|array\s?)?[([].*[)\]]$/is, list],
  [/^!?=-?\d+(?:,\s?-?\d+)+$/, list],
];

/** For an operand that is read as literal text. */
const textRules: readonly Rule[] = [
  [new RegExp(String.raw`(?:\sor\s|\|\|)\s{0,4}(?:not\s)?${comparison}`, "i"), disjunction],
  [/\sOR\s|\s\|\|\s|^[\dA-Z"']+\sor\s/, disjunction],
  [new RegExp(String.raw`(?:\sand\s|&&)\s{0,4}(?:not\s)?${comparison}`, "i"), conjunction],
  [/^(?:[\d.-]+|true|false)\sand\s|[\s,;][\w.]{1,64}(?:[=<>]|[!^]=)\S/i, conjunction],
  [/\s(?:(?:order|group)\sby\s|limit\s\d+;?$)/i, "pass order, group and limit separately"],
  [/^\s{0,8}null\s{0,8}$/i, absence],
  [/^\s{0,8}['`‘’“”].*['`‘’“”]\s{0,8};?$/s, "quote text with double quotes, or not at all"],
  [/^\s|\s$/, spaces],
  [/;$/, "omit the semicolon"],
  [/^(?![\d.]+%$)(?:[%*]|.*[%*]$)/s, wildcard],
  [/^(?:true|false)$/i, "write true and false in lower case"],
  [/^-?(?:\.\d+|\d+\.)$/, numbers],
  [/^\?$/, "there are no placeholders; write the value itself"],
  [/^[\w.]{1,64}&[\w.]{1,64}(?:[=<>]|[!^]=)\S/, conjunction],
  [
    /^(?:(?:date|timestamp|interval)\s'|\w+\(\)|(?:lower|upper|date)\(|current_(?:date|timestamp)\b)/i,
    "there are no functions; write the value itself",
  ],
  [/^"|'::\w+$/, "it is not one JSON string"],
];

/** Warns of each suspect condition. @param conditions UTF-8, one character per byte, as in a query string. */
export function warnOfConditions(exchange: Exchange, conditions: readonly string[]): void {
  for (const bytes of conditions) {
    if (bytes.length > lengthMax || usualPattern.test(bytes)) continue;
    const condition = keyText(bytes) ?? "";
    const advice = adviceFor(condition);
    if (advice !== undefined) exchange.warn("sql_condition", `in ${excerpt(condition)}, ${advice}`);
  }
}

function adviceFor(condition: string): string | undefined {
  if (plainPattern.test(condition)) return undefined;
  const [, field = "", operator = "", rest = ""] = partsPattern.exec(condition) ?? [];
  const ofField = firstAdvice(fieldRules, field.replace(quotedPattern, "a"));
  if (ofField !== undefined) return ofField;
  if (operator === "") {
    return /^".*[=<>].*"$/s.test(field) ? "the quotes make all of it a field's name" : undefined;
  }
  if (operator === ">" && field.endsWith("-")) return "write a nested field as a.b";
  const operands = operator === ":"
    ? [...`${rest},`.matchAll(itemPattern)].map(([, item]) => item)
    : [rest];
  // Prefixes and key segments are always text, so true and null are no mistake there.
  const isText = operator === "^=" || field.startsWith("/");
  const texts = operands.filter((one) => !isLiteral(one) && !(isText && /^[\w.]+$/.test(one)));
  const ofOperator = texts.length > 0 ? firstAdvice(operatorRules, operator + rest) : undefined;
  for (const operand of texts) {
    const advice = ofOperator ?? firstAdvice(textRules, operand) ??
      (/^[<>]/.test(operator) && /[<>]/.test(operand) ? conjunction : undefined);
    if (advice === undefined) continue;
    const text = JSON.stringify(excerpt(operand));
    return `the operand of ${operator} is the text ${text}: ${advice}. If the text is intended, quote it`;
  }
  return undefined;
}

function isLiteral(operand: string): boolean {
  return numberPattern.test(operand) || operand === "true" || operand === "false" ||
    (/^".*"$/s.test(operand) && typeof tryParseJson(operand) === "string");
}

function firstAdvice(rules: readonly Rule[], text: string): string | undefined {
  return rules.find(([pattern]) => pattern.test(text))?.[1];
}
