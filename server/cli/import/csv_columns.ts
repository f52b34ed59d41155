/**
 * Decides the type of each column from all rows of a table, and explains each decision.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";
import { shellWord, shorten } from "../support/output.ts";
import { copyNull } from "./copy_text.ts";
import { amountJson, namesCurrency } from "./csv_amounts.ts";
import { ambiguity, type Column, typesFlag } from "./csv_cells.ts";
import { ColumnEvidence, type Example, type NullRules } from "./csv_evidence.ts";
import { columnIndex, type Layout } from "./csv_layout.ts";
import { type Decimal, numberJson } from "./csv_numbers.ts";
import type { Row } from "./csv_rows.ts";
import { isReportedLater, lineError } from "./input_error.ts";
import type { ColumnType } from "./options.ts";
import type { TextInput } from "./text_input.ts";

interface Table {
  readonly layout: Layout;
  readonly input: TextInput;
}

/** What all columns together show. */
interface Conventions {
  readonly delimiter: string;
  readonly isExact: boolean;
  /** Whether JSON in text columns is restored anyway. */
  readonly isExport: boolean;
  readonly decimal: Decimal | undefined;
  /** Whether some numbers are unquoted, so that quotes mark text. */
  readonly hasBare: boolean;
  readonly hasDecimalPoints: boolean;
  readonly hasDecimalCommas: boolean;
}

interface Decision {
  readonly type: ColumnType;
  readonly remark?: string;
}

/** Among this many lists, some would have more than two items. */
const pairCountMax = 20;

/**
 * @param rows Read only if the options leave something to infer.
 * @throws {CliError} for an unknown column in `--types`, or an ambiguous number.
 */
export async function inferColumns(
  rows: AsyncIterable<readonly Row[]>,
  table: Table,
): Promise<Column[]> {
  const { layout: { dialect, names: given }, input: { options, context } } = table;
  const names = given.map((name, index) => name || `column${index + 1}`);
  const declared = declaredTypes(table);
  const rules = nullRules(table);
  const { isExact } = rules;
  const evidence = declared.map((type) =>
    new ColumnEvidence(rules, {
      isNumber: type === "number",
      readsAmounts: type === "number" || (type === undefined && options.amounts === true),
    })
  );
  const needsRows = (!isExact && options.null === undefined) ||
    declared.some((type) =>
      type === undefined || (type === "number" && !isExact && !options.decimal)
    );
  if (needsRows) await collect(rows, evidence);
  const conventions = conventionsOf(evidence, table);
  const decisions = evidence.map((one, index): Decision => {
    const type = declared[index];
    return type === undefined ? decide(one, { name: names[index], conventions }) : { type };
  });
  const numbers = evidence.filter((_, index) => decisions[index].type === "number");
  const seen = new Set(numbers.flatMap((one) => ownDecimal(one) ?? []));
  const usualDecimal = dialect.delimiter === "," ? "point" : "comma";
  // Other columns are evidence only if they agree with each other.
  const shared = seen.size === 1 && (usualDecimal === "comma" || seen.has("point"))
    ? [...seen][0]
    : undefined;
  const markers = nullMarkers(evidence, { ...table, rules, decisions });
  const columns = evidence.map((one, index): Column => {
    const { type } = decisions[index];
    const name = names[index];
    // Few prices have three decimals, so 1.250 € is ambiguous whatever the delimiter is.
    const isMoney = one.amount === undefined
      ? options.amounts === true && namesCurrency(name)
      : one.amount.unit !== "%";
    // Money is formatted for a locale, while other columns, such as coordinates, often are not.
    const decimal = conventions.decimal ?? ownDecimal(one) ?? (isMoney ? undefined : shared);
    const unclear = seen.has("comma") || usualDecimal === "comma" || isMoney
      ? one.ambiguousWithPoint
      : one.ambiguous;
    if (type === "number" && decimal === undefined && unclear !== undefined) {
      throw lineError(unclear.line, ambiguity(unclear.cell, name));
    }
    const isDeclared = declared[index] !== undefined;
    const isWhole = needsRows && !one.hasFraction && decimal !== "comma";
    const unitConflict = one.unitConflict;
    return {
      ...rules,
      markers,
      name,
      type,
      isDeclared,
      decimal,
      usualDecimal,
      isWhole,
      unitConflict,
      dateOrder: options.dateOrder,
    };
  });
  const inferred = columns.filter(({ isDeclared }) => !isDeclared);
  if (inferred.length > 0) {
    const list = inferred.map(({ name, type }) => `${name}=${type}`).join(",");
    context.explain(`inferred column types: --types ${shellWord(list)}`);
  }
  columns.forEach((column, index) => {
    const remark = decisions[index].remark ?? numberRemark(evidence[index], column);
    if (remark !== undefined) context.explain(`column "${column.name}" ${remark}`);
  });
  return columns;
}

/** Returns the rules that the format and the options give. */
export function nullRules({ layout: { dialect }, input: { options } }: Table): NullRules {
  const isExact = dialect.copy !== undefined;
  const usual = dialect.copy === "csv" ? "" : copyNull;
  // COPY text is detected by its own marker, which then applies beside the given ones.
  const detected = isExact && options.format === undefined ? [copyNull] : [];
  const markers = options.null === false ? [] : [...options.null ?? [usual], ...detected];
  return { markers, isExact, hasPlaceholders: !isExact && options.null === undefined };
}

function declaredTypes(
  { layout: { names }, input: { options } }: Table,
): (ColumnType | undefined)[] {
  const declared = names.map(() => options.types?.get("*"));
  for (const [name, type] of options.types ?? []) {
    if (name === "*") continue;
    const index = columnIndex(names.map((one, at) => one || `column${at + 1}`), name);
    if (index < 0) throw usageError(`Invalid --types: there is no column "${name}"`);
    declared[index] = type;
  }
  return declared;
}

async function collect(
  chunks: AsyncIterable<readonly Row[]>,
  evidence: readonly ColumnEvidence[],
): Promise<void> {
  try {
    for await (const rows of chunks) {
      for (const { cells, quoted, line } of rows) {
        for (let index = 0; index < evidence.length && index < cells.length; index++) {
          evidence[index].add(cells[index], quoted?.[index] === true, line);
        }
      }
    }
  } catch (error) {
    if (!isReportedLater(error)) throw error;
  }
}

function conventionsOf(evidence: readonly ColumnEvidence[], { layout, input }: Table): Conventions {
  const { delimiter, copy } = layout.dialect;
  const numbers = evidence.filter(({ other }) => other === undefined);
  const commas = numbers.filter((one) => ownDecimal(one) === "comma");
  return {
    delimiter,
    isExact: copy !== undefined,
    isExport: input.options.fromExport === true,
    decimal: copy === undefined ? input.options.decimal : "point",
    hasBare: numbers.some(({ hasBare }) => hasBare),
    hasDecimalPoints: numbers.some((one) => ownDecimal(one) === "point"),
    hasDecimalCommas: commas.some((one) => provesDecimalComma(one, delimiter)),
  };
}

function ownDecimal({ notPoint, notComma }: ColumnEvidence): Decimal | undefined {
  if ((notPoint === undefined) === (notComma === undefined)) return undefined;
  return notPoint === undefined ? "point" : "comma";
}

/** 3,7 is also a list of two integers, especially in a file whose locale separates with commas. */
function provesDecimalComma(one: ColumnEvidence, delimiter: string): boolean {
  if (delimiter === ",") return one.hasBothSeparators;
  return one.unlikeListCount > 0 || one.commaCount >= pairCountMax ||
    (one.centsCount === one.numberCount && one.centsCount > 1);
}

function decide(
  one: ColumnEvidence,
  { name, conventions }: { readonly name: string; readonly conventions: Conventions },
): Decision {
  const { valueCount, other, notPoint, notComma } = one;
  const text = (reason: string, flag = typesFlag(name, "number")): Decision => ({
    type: "string",
    remark: `is imported as text because ${reason}; to convert it, use ${flag}`,
  });
  const isBoolean = one.wordCount === valueCount ||
    (one.letterCount === valueCount && (conventions.isExact || one.letters.size === 2));
  if (valueCount === 0) return { type: "string" };
  if (other !== undefined && !isBoolean) {
    if (one.jsonCount > 0 && conventions.isExport) return { type: "string" };
    if (one.jsonCount === valueCount) return text("JSON is not inferred", typesFlag(name, "json"));
    if (one.letterCount === valueCount) return text("it has one value", typesFlag(name, "boolean"));
    const { unsorted, orderAdvice } = one.times;
    if (unsorted !== undefined) {
      return text(
        `times are not inferred. As text, ${shown(unsorted)} does not sort by time`,
        typesFlag(name, "timestamp") + orderAdvice,
      );
    }
    if (one.numberCount + one.unitCount < valueCount / 2) return { type: "string" };
    if (one.unitCount > 0) return text(`of ${shown(other)}`, "--amounts");
    // No flag converts a word.
    if (!/^\d+$/.test(other.cell)) {
      return { type: "string", remark: `is imported as text because of ${shown(other)}` };
    }
    return text(`of ${shown(other)}`);
  }
  if (one.unitConflict !== undefined) {
    return { type: "string", remark: `is imported as text because it ${one.unitConflict}` };
  }
  if (conventions.hasBare && one.hasQuoted && !one.hasBare && one.amount === undefined) {
    return text("its values are quoted", typesFlag(name, isBoolean ? "boolean" : "number"));
  }
  if (isBoolean) return { type: "boolean" };
  const { decimal, delimiter } = conventions;
  const misfit = decimal === "comma"
    ? notComma
    : decimal === "point"
    ? notPoint
    : notPoint && notComma;
  if (misfit !== undefined) {
    const remark = `is imported as text because ${shown(misfit)} has another decimal separator`;
    return { type: "string", remark };
  }
  if (decimal !== undefined || one.amount !== undefined) return { type: "number" };
  const hasCommas = provesDecimalComma(one, delimiter) || (!conventions.hasDecimalPoints &&
    (delimiter === ";" || (delimiter !== "," && conventions.hasDecimalCommas)));
  if (notPoint !== undefined && !hasCommas) {
    return text(`${shown(notPoint)} may be a list`, typesFlag(name, "number"));
  }
  const isList = notComma?.cell.includes(",") === true && one.unlikeListCount === 0;
  return isList ? text(`${shown(notComma)} may be a list`) : { type: "number" };
}

function numberRemark(one: ColumnEvidence, column: Column): string | undefined {
  if (column.type !== "number" || one.unitConflict !== undefined) return undefined;
  const { name, decimal = "point" } = column;
  const keep = `to keep it as text, use ${typesFlag(name, "string")}`;
  const json = one.amount && numberJson(one.amount.number, decimal);
  if (one.amount !== undefined && json !== undefined) {
    return `has amounts: ${shown(one.amount)} becomes ${
      amountJson(json, one.amount.unit)
    }; ${keep}`;
  }
  if (column.isDeclared) return undefined;
  const example = one.formatted ?? (decimal === "comma" ? one.ambiguousWithPoint : undefined);
  if (example !== undefined) {
    return `has formatted numbers: ${shown(example)} becomes ${
      numberJson(example.cell, decimal)
    }; ${keep}`;
  }
  return one.unsafe &&
    `has integers that JavaScript clients round, such as ${one.unsafe.cell}; ${keep}`;
}

/** Adds the empty cell to the markers if the file distinguishes it from a quoted empty string. */
function nullMarkers(
  evidence: readonly ColumnEvidence[],
  { layout: { dialect }, input: { options, context }, rules, decisions }: Table & {
    readonly rules: NullRules;
    readonly decisions: readonly Decision[];
  },
): readonly string[] {
  if (options.null !== undefined || rules.isExact) return rules.markers;
  if (options.fromExport === true) return [""];
  if (evidence.some(({ hasMarker }) => hasMarker)) {
    const delimiter = dialect.delimiter === "\t"
      ? ""
      : ` --delimiter ${shellWord(dialect.delimiter)}`;
    context.explain(
      `${copyNull} is imported as null (keep it with --no-null); ` +
        `to decode PostgreSQL's backslash escapes too, use --format pg-text${delimiter}`,
    );
    return rules.markers;
  }
  const texts = evidence.filter((_, index) => decisions[index].type === "string");
  if (!texts.some(({ hasBareEmpty }) => hasBareEmpty)) return rules.markers;
  if (!texts.some(({ hasQuotedEmpty }) => hasQuotedEmpty)) {
    context.explain(`empty text cells are imported as ""; if they mean NULL, use --null ''`);
    return rules.markers;
  }
  context.explain(
    'unquoted empty cells are imported as null, because the file also has ""; to keep them, use --no-null',
  );
  return [...rules.markers, ""];
}

function shown({ cell, line }: Example): string {
  return `"${shorten(cell, 40)}" on line ${line}`;
}
