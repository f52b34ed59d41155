/**
 * Generates the forms of an etcd request from the descriptor of its message.
 *
 * The plainest has only the fields that select data, and is also sent to the JSON gateway. Each other form adds one field.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { type DescField, type DescMessage, ScalarType } from "npm:@bufbuild/protobuf@2.17.0";
import { schemaOf } from "../../server/api/etcd/messages.ts";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import { latin1Bytes } from "../../storage/env/mod.ts";
import { rootToken } from "../conformance/caller.ts";
import {
  etcdMethodOf,
  gatewayRequest,
  grpcRequest,
} from "../server/every_route/protobuf_requests.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { type Draft, endOf, labelOf, listOf, valueOf, type Variant } from "./case.ts";

const operationCountMax = 1_024;
const requestSizeBytesMax = 1_500_000;
/** The fields of the plainest form. */
const usualFields =
  /^(key|range_end|name|value|leader|ID|TTL|password)$|^(Lock|Campaign)Request lease$/;
/** These repeat the work of another field, or only name something. */
const omittedFields =
  /^(failure|request_txn|max_\w+|min_create_revision|sort_order|watch_id|cancel_request|progress_\w+|action|service|result)$/;
/** The operations of a transaction share their code with the methods, so only these of their fields are added. */
const nestedFields = /^(prev_kv|ignore_value|count_only|target)$/;

const lease = ({ known }: Draft): bigint => known.lease.etcdId;
const revision = ({ known }: Draft): bigint => known.revision;

/** By `MESSAGE FIELD` or `FIELD`. Text stands for bytes, unless the field is a string. */
const vocabulary: Readonly<Record<string, (draft: Draft) => unknown>> = {
  "key": ({ dataset, count, position }) => count === 1 ? dataset.keyAt(position) : dataset.prefix,
  "PutRequest key": ({ dataset, position }) => dataset.keyAt(position),
  "UnlockRequest key": ({ dataset, position }) => dataset.keyAt(position),
  // A lower count selects fewer keys.
  "range_end": (draft) => {
    const { count, dataset } = draft;
    return count === 1 ? "" : count < dataset.keyCount ? dataset.keyAt(count) : endOf(draft);
  },
  "value": valueOf,
  "Compare value": () => "",
  // Every key under its name is a candidate.
  "name": (draft) => draft.count === 1 ? `lock${lease(draft)}` : draft.dataset.prefix.slice(0, -1),
  "LeaderRequest name": ({ dataset }) => dataset.prefix.slice(0, -1),
  "AuthenticateRequest name": () => "root",
  "password": () => rootToken,
  "leader": ({ known }) => known.leader,
  "limit": ({ count }) => BigInt(Math.min(count, 10_000)),
  "lease": lease,
  "ID": lease,
  "LeaseGrantRequest ID": () => 0n,
  "TTL": () => 3_600n,
  "revision": revision,
  "start_revision": revision,
  "min_mod_revision": revision,
};

/** Returns the forms of a method's requests. */
export function etcdVariants(route: RouteDescription): Variant<GeneratedRequest>[] {
  const [name, gatewayPath] = etcdMethodOf(route);
  const variants = messageVariants(schemaOf(name), false);
  return [
    ...variants.map(([label, build]): Variant<GeneratedRequest> => [
      label,
      (draft) => grpcRequest(route, build(draft)),
    ]),
    ...variants.slice(0, gatewayPath === undefined ? 0 : 1).map((
      [, build],
    ): Variant<GeneratedRequest> => ["+gateway", (draft) => gatewayRequest(route, build(draft))]),
  ];
}

function messageVariants(message: DescMessage, isNested: boolean): Variant<object>[] {
  const isUsual = ({ name }: DescField): boolean =>
    (usualFields.test(name) || usualFields.test(`${message.name} ${name}`)) &&
    `${message.name} ${name}` !== "Compare value";
  const usual = message.fields.filter(isUsual)
    .map((field) => [field.localName, fieldVariants(field)[0][1]] as const);
  const plain = (draft: Draft): object =>
    Object.fromEntries(usual.map(([name, build]) => [name, build(draft)]));
  const further = message.fields.filter((field) =>
    !isUsual(field) && !omittedFields.test(field.name) &&
    (!isNested || field.message !== undefined || nestedFields.test(field.name))
  ).flatMap((field) =>
    fieldVariants(field).map(([label, build]): Variant<object> => [
      labelOf(field.name, label, field.message !== undefined),
      (draft) => ({
        ...plain(draft),
        [field.localName]: build(draft),
        ...field.name === "ignore_value" && { value: new Uint8Array() },
      }),
    ])
  );
  const isEmpty = usual.length === 0 && further.length > 0;
  return isEmpty ? further : [["", plain], ...further];
}

function fieldVariants(field: DescField): Variant<unknown>[] {
  const variants = itemVariants(field);
  if (field.fieldKind !== "list") return variants;
  const limits = {
    countMax: field.message === undefined ? 1 : operationCountMax,
    sizeBytesMax: requestSizeBytesMax,
    sizeOf: (item: unknown) =>
      (item as { requestPut?: { value: Uint8Array } }).requestPut?.value.length ?? 0,
  };
  return variants.map(([label, build]) => [label, (draft) => listOf(draft, build, limits)]);
}

function itemVariants(field: DescField): Variant<unknown>[] {
  const { name, parent, scalar } = field;
  const word = vocabulary[`${parent.name} ${name}`] ?? vocabulary[name];
  if (word !== undefined) {
    return [["", scalar === ScalarType.BYTES ? (draft) => latin1Bytes(`${word(draft)}`) : word]];
  }
  if (field.message !== undefined) {
    return messageVariants(field.message, parent.name !== "WatchRequest");
  }
  if (field.enum !== undefined) {
    return field.enum.values.slice(1).map(({ name, number }) => [name, () => number]);
  }
  ok(scalar === ScalarType.BOOL, `Add "${name}" of ${parent.name} to etcd_variants.ts`);
  return [["", () => true]];
}
