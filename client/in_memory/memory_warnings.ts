/**
 * The warnings that a server gives for checks, and its refusal of unpaired conditions, for `memory()`.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import { isNumber, isObject, namesOf, type Tested, testsIn } from "../documents/documents.ts";
import { documentOf, fieldPathOf, queriedValueOf } from "../documents/mutations.ts";
import type { Content, KeyMutation } from "../types/operation_types.ts";
import { find } from "../documents/patches.ts";

type Fields = Readonly<Record<string, unknown>>;

/** As on a server. */
const warningCountMax = 4;
const quotedLengthMax = 60;
const position = /^(?:0|[1-9]\d*)$/;

/** The warnings of one response. */
export class MemoryWarnings {
  readonly #lines = new Set<string>();

  get headers(): [string, string][] {
    return Array.from(this.#lines, (line) => ["ankylo-warning", line]);
  }

  /** Examines a check with `where`, whose conditions are known to be valid. */
  ofCheck(
    check: Fields,
    { stored, mutations }: {
      readonly stored: Content | undefined;
      readonly mutations: readonly KeyMutation[];
    },
  ): void {
    const tests = testsIn(check.where as readonly string[]).filter(isOfValue);
    if (stored === undefined || tests.length === 0) return;
    const document = documentOf(stored);
    const isReadable = tests.map(({ field }) => namesOf(field)).every((path) =>
      path.length === 0
        ? queriedValueOf(stored) !== undefined
        : isNumber(document) && `${path}` === "value"
    );
    if (!isObject(document) && !isReadable) {
      const reason = isNumber(document)
        ? "is a plain number, which has no fields; test the whole value, as in .>=1 or value>=1"
        : "is not a valid JSON object, so it has no fields";
      const key = excerpt(String(check.key));
      this.#add("not_a_document", `the condition failed because the value of ${key} ${reason}`);
    }
    if (mutations.length === 0) return;
    const changed = mutations.filter(({ key }) => key === check.key).map(fieldPathOf)
      .filter((path) => path !== undefined);
    for (const { field, joint } of tests.filter(({ isNegated }) => !isNegated)) {
      const paths = joint.filter((one) => isOfValue(one) && !one.isNegated)
        .map((one) => namesOf(one.field));
      const parent = unpairedParent(namesOf(field), { paths, changed, document });
      if (parent === undefined) continue;
      throw refusal(
        400,
        "invalid_request",
        `each condition under ${excerpt(parent.join("."))} can be met by a different array ` +
          "element. To test one element, put its position in every path, as in sizes.0.stock>=1",
      );
    }
  }

  #add(code: string, text: string): void {
    if (this.#lines.size === warningCountMax) return;
    const escaped = text.replace(
      /[^\x20-\x7e]|,(?= [a-z_]+: )/g,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
    this.#lines.add(`${code}: ${escaped}`);
  }
}

function isOfValue({ field }: Tested): boolean {
  return field[0] !== "/";
}

/** Returns the array that a path crosses without a position, if another condition or a change assumes one element. */
function unpairedParent(
  path: readonly string[],
  { paths, changed, document }: {
    readonly paths: readonly (readonly string[])[];
    readonly changed: readonly (readonly string[])[];
    readonly document: unknown;
  },
): readonly string[] | undefined {
  const length = path.findIndex((name, at) =>
    !position.test(name) && Array.isArray(find(document, path.slice(0, at)))
  );
  if (length <= 0) return undefined;
  const parent = path.slice(0, length);
  const isUnder = (other: readonly string[]) =>
    other.length > length && parent.every((name, at) => name === other[at]);
  const rest = (other: readonly string[], start: number) => JSON.stringify(other.slice(start));
  const own = rest(path, length);
  const isUnpaired = paths.filter(isUnder)
    .some((other) => !position.test(other[length]) && rest(other, length) !== own) ||
    changed.filter(isUnder).some((field) => position.test(field[length]));
  return isUnpaired ? parent : undefined;
}

function excerpt(text: string): string {
  return text.length > quotedLengthMax ? `${text.slice(0, quotedLengthMax)}...` : text;
}
