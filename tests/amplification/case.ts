/**
 * A case: one form of a request, which is built for a dataset and a size.
 *
 * @module
 */
import { settingDefault } from "../../server/config/settings.ts";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import type { Dataset } from "./datasets.ts";

/** The limit of the node under test. */
export const memoryLimitBytes = 512 * 1_048_576;
/** Half of the default election timeout. */
export const pauseMsMax: number = settingDefault("electionTimeout") / 2;

/** Identifiers that the node has returned. The fixture creates each only for the cases that use it. */
export interface Known {
  /** The first version of the first key. All other keys were written later. */
  readonly versionstamp: string;
  /** After all writes. */
  readonly latest: string;
  readonly revision: bigint;
  /** It holds as many keys of the dataset as a lease can. */
  readonly lease: { readonly id: string; readonly etcdId: bigint };
  /** It has waiting, running and dead jobs with the dataset's values. */
  readonly queue: string;
  readonly deliveries: readonly string[];
  readonly deadJob: string;
  /** The fields of etcd's `LeaderKey`. */
  readonly leader: object;
  /** A prefix with a partitioning rule. */
  readonly partitioned: string;
  readonly job: string;
  readonly token: string;
}

/** What a request is built from. */
export interface Draft {
  readonly dataset: Dataset;
  readonly known: Known;
  /** Bounds every list and limit. It is 1 in the smallest request, whose values are small too. */
  readonly count: number;
  /** Selects the key. It differs between concurrent requests, and between the items of a list. */
  readonly position: number;
}

/** One form of a request or of a part of it. The label of the plainest is empty. */
export type Variant<Value> = readonly [label: string, build: (draft: Draft) => Value];

export interface Case {
  /** `OPERATION [VARIANT] SIZE [DATASET]` */
  readonly name: string;
  readonly route: RouteDescription;
  readonly dataset: Dataset;
  /** Tried in this order, until the node serves a request. */
  readonly counts: readonly number[];
  /** The identifiers that it uses. */
  readonly needs: ReadonlySet<keyof Known>;
  build(draft: Draft): GeneratedRequest;
}

/** Labels the form with a further input. A `+` marks an option, as opposed to another kind of request. */
export function labelOf(name: string, innerLabel: string, isKind: boolean): string {
  return `${isKind ? "" : "+"}${name}${/^\w/.test(innerLabel) ? "." : ""}${innerLabel}`;
}

/** Returns the value to write, as JSON text. */
export function valueOf({ dataset, count, position }: Draft): string {
  return count === 1 ? "1" : dataset.valueAt(position);
}

/** Returns the end of the dataset's range. */
export function endOf({ dataset }: Draft): string {
  return `${dataset.prefix.slice(0, -1)}0`;
}

/** Returns a list that is as long as the draft and the limits allow. */
export function listOf<Item>(
  draft: Draft,
  build: (draft: Draft) => Item,
  { countMax, sizeBytesMax = Infinity, sizeOf = () => 0 }: {
    countMax: number;
    sizeBytesMax?: number;
    sizeOf?(item: Item): number;
  },
): Item[] {
  const items: Item[] = [];
  const count = Math.min(draft.count, countMax);
  for (let at = 0, sizeBytes = 0; at < count; at++) {
    const item = build({ ...draft, position: draft.position * count + at });
    if ((sizeBytes += sizeOf(item)) > sizeBytesMax && at > 0) break;
    items.push(item);
  }
  return items;
}
