/**
 * Converts query steps and their results for peer calls, whose form is that of release 0.6.0.
 *
 * That release can also query through an index with older rules. It asks for that with `needsLegacyIndex`, and then
 * sends steps with other `rules`. Lanes with different rules could not be merged, so this release follows neither.
 *
 * @module
 */
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { Query } from "../documents/language.ts";
import { withoutPositions, withPositions } from "../documents/positions.ts";
import { ShardError } from "../model/errors.ts";
import { receivedIndex, sentIndex } from "../model/sent_indexes.ts";
import { mapQueryFields, queryHasPositions, queryHasWholeValue } from "./query_fields.ts";
import type { QueryStep, StepResult } from "./step_messages.ts";

/** A step on the wire. */
export interface SentStep extends QueryStep {
  readonly query: Query & { readonly rules?: "exact" | "transitional" };
  /** Positions are sent as names, with this flag. */
  readonly hasPositions?: true;
  /** Set if the sender reports the failure `unpaired` of totals. */
  readonly refusesUnpaired?: true;
}

/** A result on the wire. */
export interface SentResult extends StepResult {
  /** Set by release 0.6.0 if it has examined nothing, because it would rather use an index with older rules. */
  readonly needsLegacyIndex?: boolean;
  /** That release expects these confirmations of `SentStep.hasPositions` and of the path `.`. */
  readonly hasPositions?: true;
  readonly hasWholeValue?: true;
}

type Convert = (index: DeclaredIndex) => DeclaredIndex;

/** Takes a step on another node. */
export async function askForStep(
  step: QueryStep,
  ask: (step: SentStep) => Promise<SentResult>,
): Promise<StepResult> {
  const sent = sentStep(step);
  let result = await ask(sent);
  // That release does not decline a scan.
  if (result.needsLegacyIndex) {
    result = await ask({ ...sent, wishes: { ...sent.wishes, index: "" } });
  }
  return withPlanIndexes(result, receivedIndex);
}

/** Returns the step that another node has sent. @throws {ShardError} `upgrading`. */
export function receivedStep(
  { query: { rules, ...sent }, hasPositions, refusesUnpaired, ...step }: SentStep,
): QueryStep {
  if (rules !== "exact") {
    const message = "Cannot run the query: it needs an index that is being rebuilt; " +
      "`ankylo index` shows the progress";
    throw new ShardError("upgrading", message);
  }
  const query = hasPositions ? mapQueryFields(sent, withPositions) : sent;
  return {
    ...withCourseIndex(step, receivedIndex),
    query: query.totals === undefined || refusesUnpaired
      ? query
      : { ...query, totals: { ...query.totals, allowsUnpaired: true } },
  };
}

/** Returns the result of a step as it is sent back. */
export function sentResult(result: StepResult, { query, hasPositions }: SentStep): SentResult {
  return {
    ...withPlanIndexes(result, sentIndex),
    ...hasPositions && { hasPositions },
    ...queryHasWholeValue(query) && { hasWholeValue: true },
  };
}

function sentStep(step: QueryStep): SentStep {
  const hasPositions = queryHasPositions(step.query);
  const query = hasPositions ? mapQueryFields(step.query, withoutPositions) : step.query;
  return {
    ...withCourseIndex(step, sentIndex),
    query: { ...query, rules: "exact" },
    ...query.totals && { refusesUnpaired: true },
    ...hasPositions && { hasPositions },
  };
}

function withCourseIndex<Step extends Pick<QueryStep, "course">>(
  step: Step,
  convert: Convert,
): Step {
  const { course } = step;
  return course?.index ? { ...step, course: { ...course, index: convert(course.index) } } : step;
}

function withPlanIndexes(result: StepResult, convert: Convert): StepResult {
  const { plan } = result;
  if (plan === undefined) return result;
  const estimates = plan.estimates?.map((one) => ({
    ...one,
    index: one.index && convert(one.index),
  }));
  return { ...result, plan: { ...plan, index: plan.index && convert(plan.index), estimates } };
}
