/**
 * All rows of the growth benchmark.
 *
 * @module
 */
import type { Feature } from "./feature.ts";
import { backupFeatures } from "./features/backups.ts";
import { historyFeatures } from "./features/history.ts";
import { keyFeatures } from "./features/keys.ts";
import { leaseFeatures } from "./features/leases.ts";
import { operationFeatures } from "./features/operations.ts";
import { queryFeatures } from "./features/queries.ts";
import { queueFeatures } from "./features/queues.ts";
import { rangeFeatures } from "./features/ranges.ts";
import { transactionFeatures } from "./features/transactions.ts";
import { watchFeatures } from "./features/watches.ts";

export const features: readonly Feature[] = [
  ...keyFeatures,
  ...transactionFeatures,
  ...rangeFeatures,
  ...queryFeatures,
  ...historyFeatures,
  ...watchFeatures,
  ...leaseFeatures,
  ...queueFeatures,
  ...backupFeatures,
  ...operationFeatures,
];
