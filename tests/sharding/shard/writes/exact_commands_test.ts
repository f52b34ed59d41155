import { equal } from "node:assert/strict";
import type { WriteOptions } from "../../../../sharding/shard/api/database.ts";
import { refusingToRound } from "../../../../sharding/shard/writes/exact_commands.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { transaction } from "../../../support/sharding/entry_building.ts";
import { envelopeOf } from "../conflicts/fixture.ts";

async function refusalCode(
  stored: number | ShardError,
  operand: number,
): Promise<string | undefined> {
  const command = transaction({ mutations: [{ op: "add", key: "k", operand }] });
  const get = () =>
    stored instanceof ShardError
      ? Promise.reject(stored)
      : Promise.resolve({ value: decodeValue(envelopeOf(String(stored)), 1), version: 1 });
  const context = { database: { get }, message: "b is older", deadlineMs: 1 };
  const { refusalOf } = await refusingToRound<WriteOptions>([command], { deadlineMs: 1 }, context);
  return (refusalOf?.(command) as ShardError | undefined)?.code;
}

Deno.test("refusingToRound() rejects adds that fit alone but not concurrently", async () => {
  equal(await refusalCode(2 ** 53 - 100, 1), "upgrading");
  equal(await refusalCode(100 - 2 ** 53, -1), "upgrading");
  equal(await refusalCode(0, 2 ** 52 + 1), "upgrading");
  equal(await refusalCode(2 ** 52, 2 ** 41), undefined);
});

Deno.test("refusingToRound() rejects an add whose key it cannot read", async () => {
  equal(await refusalCode(new ShardError("no_leader", "No leader"), 1), "no_leader");
});
