/**
 * Compares commands with the bytes and results of release 0.6.0, which `replay_entries.json` holds. That release has
 * encoded each command twice: as a finalized cluster does (`current`), and with the rules of protocol 13 (`legacy`).
 */
import { deepEqual, equal, notEqual } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { decodeCommand, encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { dependsOnArrayPaths } from "../../../../storage/mod.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import {
  indexFieldsText,
  parseIndexFields,
} from "../../../../sharding/shard/documents/language.ts";
import { hasPosition } from "../../../../sharding/shard/documents/positions.ts";
import { bytesOfText } from "../../../../sharding/shard/documents/fields.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { replay, type Replayed, scenarios } from "./replay_scenarios.ts";

type Form = "current" | "legacy";

interface Saved {
  readonly commands: readonly string[];
  readonly runs: Readonly<Record<string, Replayed>>;
}

const saved: Record<string, Record<Form, Saved>> = JSON.parse(
  Deno.readTextFileSync(new URL("replay_entries.json", import.meta.url)),
);

function hexOf(command: Command): string {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 1_000 });
  return out.copy().toHex();
}

/** Returns a decoded command as a proposal. The scenarios' values have no TTL. */
function proposalOf(hex: string): Command {
  const bytes = Uint8Array.fromHex(hex);
  const { command } = decodeCommand(bytes, 0, bytes.length);
  const withNewValue = <Item extends object>(item: Item): unknown =>
    "value" in item ? { ...item, value: decodeValue(item.value as Uint8Array, 0) } : item;
  return (command.kind === "transaction"
    ? { ...command, mutations: command.mutations.map(withNewValue) }
    : withNewValue(command)) as Command;
}

function isMarked(command: Command): boolean {
  return /"(usesDoubles|isUnderived|legacyRules|isExact|hasArrayPaths)":/.test(
    JSON.stringify(command),
  );
}

for (const [name, { commands, linkings }] of Object.entries(scenarios)) {
  const { current, legacy } = saved[name];

  Deno.test(`unmarked commands have the bytes of a finalized 0.6.0: ${name}`, () => {
    deepEqual(commands.map(hexOf), current.commands);
  });

  Deno.test(`the decoder marks only old entries, which keep their bytes: ${name}`, () => {
    for (const hex of [...current.commands, ...legacy.commands]) {
      equal(isMarked(proposalOf(hex)), !current.commands.includes(hex), hex);
      equal(hexOf(proposalOf(hex)), hex);
    }
  });

  Deno.test(`old and current entries have the results of 0.6.0, also as prepared parts: ${name}`, () => {
    for (const linking of linkings) {
      for (const isPrepared of [false, true]) {
        const run = isPrepared ? `${linking}, prepared` : linking;
        for (const { commands, runs } of [current, legacy]) {
          const entries = commands.map((hex) => Uint8Array.fromHex(hex));
          deepEqual(replay(entries, { linking, isPrepared }), runs[run], run);
        }
      }
    }
    // Otherwise the scenario would not tell the rules apart.
    const states = ({ runs }: Saved): string =>
      Object.values(runs).map(({ state }) => state).join();
    notEqual(states(current), states(legacy));
  });
}

Deno.test("dependsOnArrayPaths() agrees with the parser of fields", () => {
  const paths = String.raw`a a.0 a."1" a.01 a.1234567890 a.b 0 0.a ä.2 /1 /2 .
    "a.0" "a.0".b "a,b" "a,b".3 "a\".0" "a\\".0 "" "".a "/1" "/1".a
    nocase(a) nocase(a.0) nocase(/1) nocase(.) "nocase(a)"`.split(/\s+/);
  const pairs = paths.flatMap((one, at) => paths.slice(0, at).map((other) => `${one},${other}`));
  for (const text of [...paths, ...pairs]) {
    const parsed = parseIndexFields(bytesOfText(text));
    const firstNames = parsed.flatMap(({ field }) => typeof field === "number" ? [] : [field[0]]);
    const sharesName = new Set(firstNames).size < firstNames.length;
    for (const isUnique of [false, true]) {
      equal(
        dependsOnArrayPaths({ fields: indexFieldsText(parsed), isUnique }),
        parsed.some(({ field }) => hasPosition(field)) || (isUnique && sharesName),
        text,
      );
    }
  }
});
