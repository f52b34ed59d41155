/**
 * An example request and response for each documented route.
 *
 * `tests/server/api/openapi/document_test.ts` validates them against the schemas and sends the requests in
 * this order.
 *
 * @module
 */
import { problemBody } from "../../formats/errors.ts";
import { accessExamples } from "./access_examples.ts";
import { backupExamples } from "./backup_examples.ts";
import { clusterExamples } from "./cluster_examples.ts";
import type { Examples } from "./example_parts.ts";
import { keyExamples } from "./key_examples.ts";
import { maintenanceExamples } from "./maintenance_examples.ts";
import { queueExamples } from "./queue_examples.ts";
import { replicationExamples } from "./replication_examples.ts";

/** An example of an error response. */
export const problemExample: object = problemBody("key_not_found", "The key does not exist", {
  key: "greeting",
});

/** The examples by operation. Long arrays and the node's statistics are abridged. */
export const examples: Examples = {
  ...keyExamples,
  ...queueExamples,
  ...maintenanceExamples,
  ...accessExamples,
  ...backupExamples,
  ...clusterExamples,
  ...replicationExamples,
  getMetrics: {
    url: "/metrics",
    response: "# TYPE ankylo_shards_led gauge\nankylo_shards_led 1\n",
  },
  getHome: { url: "/" },
  getDashboardFile: { url: "/dashboard/logo.svg" },
  getOpenApi: { url: "/openapi.json" },
  getDocs: { url: "/docs" },
};
