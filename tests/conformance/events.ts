/**
 * Every event. A new one does not compile without a row in the table.
 *
 * @module
 */
import { clusterEvents } from "./cluster_events.ts";
import { historyEvents } from "./history_events.ts";
import { limitEvents } from "./limit_events.ts";
import { linkEvents } from "./link_events.ts";
import { mutationEvents, optionEvents } from "./mutation_events.ts";
import { queueEvents } from "./queue_events.ts";
import type { Event } from "./scene.ts";
import { upsertEvents } from "./upsert_events.ts";

const all = {
  ...mutationEvents,
  ...optionEvents,
  ...upsertEvents,
  ...queueEvents,
  ...historyEvents,
  ...clusterEvents,
  ...linkEvents,
  ...limitEvents,
};

export type EventName = keyof typeof all;

export const events: Readonly<Record<EventName, Event>> = all;
