/**
 * Bugs that are easy to make in the rule of links. The model catches those that are not rare.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const inModel = { tests: ["tests/models/links/links_test.ts"], filter: "hold the same" };
const inTwin = (name: string) => ({ tests: [`tests/sharding/shard/conflicts/${name}_test.ts`] });

/** The table. */
export const ruleBugs: readonly PlantedBug[] = [
  {
    name: "rule: equal ranks go by arrival",
    file: "sharding/shard/conflicts/write.ts",
    find:
      "right.rank - left.rank || right.identity - left.identity || right.version - left.version",
    replace: "right.rank - left.rank",
    ...inTwin("view"),
  },
  {
    name: "rule: a write ends the conflicts",
    file: "sharding/shard/conflicts/rule.ts",
    find: "one.isAmount || !view.shown.includes(one) ||",
    replace: "one.isAmount ||",
    ...inModel,
  },
  {
    name: "rule: a rank goes by the clock alone",
    file: "sharding/shard/conflicts/rule.ts",
    find: "Math.max(version + local.correctionMicros, above)",
    replace: "version + local.correctionMicros",
    ...inTwin("rule"),
  },
  {
    name: "rule: an expiry uncovers the loser",
    file: "sharding/shard/conflicts/view.ts",
    find: "const top = standing.at(0);",
    replace: "const top = standing.find((one) => !isOver(one, now)) ?? standing.at(0);",
    ...inModel,
  },
  {
    name: "rule: amounts are added as they arrive",
    file: "sharding/shard/conflicts/view.ts",
    find: "left.identity - right.identity || left.version - right.version",
    replace: "0",
    ...inTwin("view"),
  },
  {
    name: "rule: what is gone is refused in silence",
    file: "sharding/shard/conflicts/rule.ts",
    find: "known.some((name) => !has(kept, name))",
    replace: "false",
    ...inTwin("rule"),
  },
  {
    name: "rule: a join that brings nothing is not told on",
    file: "sharding/shard/conflicts/rule.ts",
    find: "isRefused || added.length === 0 ||",
    replace: "isRefused ||",
    ...inTwin("rule"),
  },
  {
    name: "rule: age takes what is partly shown",
    file: "sharding/shard/conflicts/change.ts",
    find: "isAlone && isSameEnvelope(view.envelope, envelope)",
    replace: "isAlone",
    ...inTwin("change"),
  },
  {
    name: "rule: a set forgets what it has met",
    file: "sharding/shard/conflicts/view.ts",
    find: "top ? [run[place], ...equals] : none",
    replace: "none",
    ...inModel,
  },
  {
    name: "rule: of two deletes only the later ends additions",
    file: "sharding/shard/conflicts/view.ts",
    find: "none : [top, ...equals]",
    replace: "none : [top]",
    ...inTwin("rule"),
  },
  {
    name: "rule: of two notes the larger counts",
    file: "sharding/shard/conflicts/view.ts",
    find: "right.version - left.version",
    replace: "Number(right.amount) - Number(left.amount)",
    ...inTwin("view"),
  },
  {
    name: "rule: a forgotten delete brings its amount back",
    file: "sharding/shard/conflicts/rule.ts",
    find: "floor: own && noteOf(own, deletes)",
    replace: "floor: undefined",
    ...inTwin("rule"),
  },
  {
    name: "rule: a record goes while its key has a value",
    file: "sharding/shard/conflicts/change.ts",
    find: "isDead(view) && before.shown === undefined",
    replace: "isDead(view)",
    ...inTwin("change"),
  },
  {
    name: "rule: a delete goes before all have met it",
    file: "sharding/shard/conflicts/change.ts",
    find: "before.writes.every((write) => covers(met, write))",
    replace: "true",
    ...inModel,
  },
  {
    name: "rule: an addition is answered with another value than is read",
    file: "sharding/shard/conflicts/rule.ts",
    find: "sum !== undefined && isSameValue(sum, envelope)",
    replace: "sum !== undefined",
    ...inModel,
  },
  {
    name: "rule: a renewal beats a set",
    file: "sharding/shard/conflicts/rule.ts",
    find: "rank: above + Math.max(0, slow - 1)",
    replace: "rank",
    ...inTwin("rule"),
  },
  {
    name: "rule: a max that had lost merges again",
    file: "sharding/shard/conflicts/view.ts",
    find: "!hadLost(one, standing)",
    replace: "true",
    ...inTwin("rule"),
  },
  {
    name: "rule: a plain put passes the policy merge by",
    file: "sharding/shard/conflicts/change.ts",
    find: 'policyOf(links, key)?.kind !== "merge"',
    replace: "true",
    ...inTwin("merge"),
  },
  {
    name: "rule: a field that had lost counts as replaced",
    file: "sharding/shard/conflicts/merge.ts",
    find: "standing.includes(side) || openBefore.has(leaf)",
    replace: "standing.includes(side)",
    ...inTwin("merge"),
  },
  {
    name: "rule: a document that had lost merges again",
    file: "sharding/shard/conflicts/merge.ts",
    find: " && !hadLost(write, standing)",
    replace: "",
    ...inModel,
  },
  {
    name: "rule: a take brings back all fields",
    file: "sharding/shard/conflicts/merge.ts",
    find: "if (isOpen(child, below)) children",
    replace: "children",
    ...inTwin("merge"),
  },
  {
    name: "rule: a setback leaves fields with the old identity",
    file: "sharding/shard/conflicts/record.ts",
    find: "renamed(write.fields, storedIdentity)",
    replace: "write.fields",
    ...inTwin("merge"),
  },
  {
    name: "rule: a peer's number is not checked",
    file: "sharding/shard/conflicts/check.ts",
    find: "countOf(envelope) !== undefined",
    replace: "true",
    ...inTwin("check"),
  },
  {
    name: "rule: an amount goes on in another type",
    file: "sharding/shard/conflicts/rule.ts",
    find: "nextAmount(continued,",
    replace: "nextAmount(own,",
    ...inTwin("count"),
  },
  {
    name: "rule: a refused write keeps its claims",
    file: "sharding/shard/commands/transaction.ts",
    find: "commit.refusalOf(effects) ?? ",
    replace: "",
    tests: ["tests/sharding/shard/commands/link_test.ts"],
  },
  {
    name: "rule: a lock forgets the way to its number",
    file: "sharding/shard/commands/across.ts",
    find: ", intent: intents?.get(key)",
    replace: "",
    tests: ["tests/sharding/shard/commands/link_test.ts"],
  },
  {
    name: "rule: equal updates are one",
    file: "sharding/shard/conflicts/view.ts",
    find: '(!isDerived || write.kind === "sum")',
    replace: "true",
    ...inModel,
    filter: "increment of a field",
  },
  {
    name: "rule: equal updates of a field are one",
    file: "sharding/shard/conflicts/merge.ts",
    find: "stamp.isDerived === true || other.isDerived === true",
    replace: "false",
    ...inTwin("derived"),
  },
  {
    name: "rule: older clusters get derived writes",
    file: "server/links/giver.ts",
    find: "ask.acceptsDerived ? read",
    replace: "true ? read",
    tests: ["tests/server/links/derived_writes_test.ts"],
  },
];
