/**
 * The short form of the table, as the manual shows it.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import { type Cell, type Expectation, expectedState, isApplicable, type Row } from "./cells.ts";
import { type EventName, events } from "./events.ts";
import { initialState, type Kind, type ValueForm } from "./kinds.ts";
import { table } from "./table.ts";

/** The kinds of each column. A new kind does not compile without a column. */
const columnOf: Readonly<Record<Kind, string>> = {
  plain: "Plain",
  expiring: "With a TTL",
  leased: "Leased",
  indexed: "Indexed",
  delayed: "Job",
  ready: "Job",
  named: "Job",
  moved: "Job",
  running: "Job",
  lastAttempt: "Job",
  retrying: "Job",
  dead: "Job",
  lock: "Lock",
};

/** Variants that the manual leaves out, because its other rows imply their results. */
const omitted: readonly string[] = [
  "setWithTtl",
  "addWithTtl",
  "addWithWindow",
  "merge_upsert",
  "orAbsent",
  "upsertOfGone",
  "linkedUpsert",
  "set_stamped",
  "set_counted",
  "undeleteWithTtl",
  "undeleteWithoutTtl",
  "transactionAckInUse",
  "liveRestoreInUseDeletingNew",
  "linkedUse",
  "linkedFinish",
  "writeTokenFinish",
] satisfies EventName[];

/** Returns the header and the rows. Adjacent events with the same results share a row. */
export function shortForm(): string[][] {
  const rows: { titles: Set<string>; cells: string[] }[] = [];
  for (const [name, row] of Object.entries(table)) {
    if (omitted.includes(name)) continue;
    const { title, form = "document" } = events[name as EventName];
    const cells = summarize(row, form);
    const last = rows.at(-1);
    if (isDeepStrictEqual(last?.cells, cells)) last?.titles.add(title);
    else rows.push({ titles: new Set([title]), cells });
  }
  return [
    ["Event", ...new Set(Object.values(columnOf))],
    ...rows.map(({ titles, cells }) => [[...titles].join("; "), ...cells]),
  ];
}

function summarize(row: Row, form: ValueForm): string[] {
  const columns = Map.groupBy(Object.keys(columnOf) as Kind[], (kind) => columnOf[kind]);
  return [...columns.values()].map((kinds) => {
    const texts = new Set(kinds.map((kind) => describe(row[kind], { kind, form })));
    const isLimit = kinds.some((kind) => "intended" in row[kind]);
    return [...texts].join(" / ") + (isLimit ? " †" : "");
  });
}

function describe(cell: Cell, subject: { readonly kind: Kind; readonly form: ValueForm }): string {
  if (!isApplicable<Expectation>(cell)) return "n/a";
  if (cell.error !== undefined) return `\`${cell.error}\``;
  const before = initialState(subject.kind, subject.form);
  const { value, ttl, lease, index, job, lock } = expectedState(cell, subject);
  const parts = cell.isGone ? ["absent"] : [
    !isDeepStrictEqual(value, before.value) && lock !== "held" && "written",
    ttl !== before.ttl && (ttl === "none" ? "no TTL" : "new TTL"),
    lease !== before.lease && (lease === "none" ? "detached" : "new lease"),
    before.index !== "none" && (index === "none" || index.length === 0) && "unindexed",
    job.length > 1 && "duplicated",
    job.length === 1 && job[0] !== before.job[0] && "next state",
    lock === "orphaned" && "orphaned",
  ].filter((part) => part !== false);
  return (parts.join(", ") || "intact") + (cell.notice === undefined ? "" : " (!)");
}
