/**
 * The forms of the requests of Deno KV, whose routes declare only that their bodies are bytes.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import { MutationType, ValueEncoding } from "../../server/formats/kv_messages.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { message, textKey } from "../server/api/kv_connect/kv_client.ts";
import { type Draft, listOf, valueOf, type Variant } from "./case.ts";

type Message = Uint8Array<ArrayBuffer>;

/** Deno's limits. */
const valueSizeBytesMax = 65_536;
const commitSizeBytesMax = 800_000;

/** Returns the forms of a call's requests. Only those for a named database reach a dataset. */
export function kvVariants(route: RouteDescription): Variant<GeneratedRequest>[] {
  const isNamed = route.path.includes("{name}");
  const key = ({ dataset, position }: Draft): string =>
    dataset.keyAt(position).slice(dataset.prefix.length);
  // An index refuses bytes that are a JSON object.
  const value = (draft: Draft): string => valueOf(draft).slice(1, valueSizeBytesMax);
  const repeated =
    (number: number, countMax: number, item: (draft: Draft) => Message) =>
    (draft: Draft): Message => {
      const limits = {
        countMax,
        sizeBytesMax: commitSizeBytesMax,
        sizeOf: (one: Message) => one.length,
      };
      return Buffer.concat(listOf(draft, (one) => message([number, item(one)]), limits));
    };
  const ranges = (rangeCount: number, reverse: number) =>
    repeated(
      1,
      rangeCount,
      ({ count }) =>
        message([1, ""], [2, "\xff"], [3, Math.min(count, 1_000 / rangeCount)], [4, reverse]),
    );
  const mutations = (type: number) =>
    repeated(2, 1_000, (draft) => {
      const isNumber = [MutationType.sum, MutationType.min, MutationType.max].some((one) =>
        one === type
      );
      const operand = isNumber
        ? message([1, new Uint8Array(8)], [2, ValueEncoding.u64])
        : message([1, type === MutationType.delete ? "" : value(draft)], [2, ValueEncoding.bytes]);
      // Arithmetic needs keys that hold numbers.
      return message(
        [1, isNumber ? key(draft) + textKey("n") : key(draft)],
        [2, operand],
        [3, type],
      );
    });
  const bodies: Readonly<Record<string, Variant<Message>[]>> = {
    openKv: [["", () => new TextEncoder().encode('{"supportedVersions":[1,2,3]}')]],
    readKv: [["", ranges(1, 0)], ["reverse", ranges(1, 1)], ["ranges", ranges(10, 0)]],
    writeKv: [
      ...Object.entries(MutationType).map((
        [name, type],
      ): Variant<Message> => [name, mutations(type)]),
      ["checks", repeated(1, 100, (draft) => message([1, key(draft)]))],
      ["enqueues", repeated(3, 1_000, (draft) => message([1, value(draft)]))],
    ],
    watchKv: [["", repeated(1, 10, (draft) => message([1, key(draft)]))]],
  };
  ok(route.operation in bodies, `Add the messages of ${route.operation} to kv_variants.ts`);
  return bodies[route.operation].slice(0, isNamed ? undefined : 1).map(([label, build]) => [
    isNamed ? label : "+default",
    (draft) => ({
      ...{ port: "api", method: "POST", headers: {}, body: build(draft) },
      target: route.path.replace("{name}", draft.dataset.name),
    }),
  ]);
}
