/**
 * `POST /v1/undo/conflicts`: the keys whose unique values some writes would need, for the previews of `ankylo undo` and
 * `ankylo restore`. It reports only keys that the caller may read.
 *
 * @module
 */
import { mapInSteps, runSteps } from "../../../../storage/env/mod.ts";
import { readsOf } from "../../../requests/access/cut.ts";
import { readLargeMessage } from "../../../requests/exchange/large_messages.ts";
import { readProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { claimsInSteps, type NewValue, queriedValueOf, userKeyOf } from "../../../node/mod.ts";
import { valueFields } from "../../../formats/entries.ts";
import { list, readFields, required, schemaOf } from "../../../formats/fields.ts";
import { checkKey, encodedBytes } from "../../../formats/keys.ts";
import { transactionCheckCountMax, transactionSizeBytesMax } from "../../../formats/limits.ts";
import { rangeQuery, readRange } from "../../../formats/parameters.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";

/** Further unique values of a request are not looked up. */
const claimCountMax = 10_000;
/** Further holders are not read, and so not reported. */
const holderBytesMax = 16 * 1_048_576;

const writeFields = {
  keyBase64: required(encodedBytes),
  valueBase64: required(valueFields.valueBase64),
  contentType: required(valueFields.contentType),
};
const bodyFields = { writes: required(list(schemaOf(writeFields), transactionCheckCountMax)) };

export const uniqueConflictsSchema = objectSchema("UniqueConflicts", {
  conflicts: listSchema(
    objectSchema("UniqueConflict", { keyBase64: "string", holderBase64: "string" }),
  ),
  indexed: described("boolean", "False if no unique index overlaps the range"),
});

export const uniqueConflictsRoute = route({
  method: "POST",
  path: "/v1/undo/conflicts",
  operation: "findUniqueConflicts",
  traits: traits.dataRead,
  workload: "scan",
  access: "token",
  summary: "Find the keys that hold the unique values of some writes, without writing",
  query: rangeQuery,
  body: { title: "PlannedWrites", ...schemaOf(bodyFields) },
  forms: ["json"],
  answer: uniqueConflictsSchema,
  problems: [...readProblems, "key_too_large", "upgrading"],
  async handle(exchange, query) {
    const { deadlineMs, caller, usage, context: { database, clock } } = exchange;
    const { start = "", end } = readRange(query);
    caller.rights.checkRange("read", { start, end });
    const { value: body } = await readLargeMessage(exchange, transactionSizeBytesMax);
    const writes = await runSteps(
      mapInSteps(
        readFields(bodyFields, body).writes,
        (write, place) => readFields(writeFields, write, `writes[${place}]`),
      ),
      clock,
    );
    const indexes = (await database.catalog({ deadlineMs })).indexes.filter((index) => {
      const prefix = userKeyOf(index.prefix);
      return index.isUnique && index.wholeVersion !== 0 &&
        (start.startsWith(prefix) || (start < prefix && (end === undefined || prefix < end)));
    });
    const claimsOf = (key: string, { bytes, contentType }: NewValue) =>
      runSteps(claimsInSteps(indexes, key, queriedValueOf(bytes, contentType)), clock);

    const wanted: { readonly name: string; readonly key: string }[] = [];
    for (const { keyBase64, valueBase64: bytes, contentType } of writes) {
      const key = checkKey(keyBase64);
      if (wanted.length === claimCountMax) continue;
      for (const name of (await claimsOf(key, { bytes, contentType })).keys()) {
        if (wanted.length < claimCountMax) wanted.push({ name, key });
      }
    }
    usage.readKeys(wanted.length);
    const takers = Map.groupBy(wanted, ({ name }) => name);
    const request = { range: {}, names: [...takers.keys()] };
    const owners = takers.size === 0
      ? []
      : await readsOf(exchange).read("claimOwners", request, { deadlineMs });
    const suspects = owners.flatMap(([name, holder]) =>
      (takers.get(name) ?? []).flatMap(({ key }) => key === holder ? [] : [{ name, key, holder }])
    );

    const conflicts: { keyBase64: string; holderBase64: string }[] = [];
    let holderBytes = 0;
    for (const [holder, group] of Map.groupBy(suspects, ({ holder }) => holder)) {
      if (holderBytes > holderBytesMax) break;
      const { value } = await database.get(holder, { deadlineMs });
      holderBytes += value?.bytes.length ?? 0;
      const held = value && await claimsOf(holder, value);
      const keys = new Set(group.filter(({ name }) => held?.has(name)).map(({ key }) => key));
      for (const key of keys) conflicts.push({ keyBase64: btoa(key), holderBase64: btoa(holder) });
    }
    return exchange.answerObject({ conflicts, indexed: indexes.length > 0 });
  },
});
