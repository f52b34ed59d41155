/**
 * The source of each browser module, by the path that `joinModules` resolves its imports to.
 *
 * @module
 */
export { default as "wire/tuples.js" } from "../wire/tuples.js" with { type: "text" };
export { default as "app.js" } from "./app.js" with { type: "text" };
export { default as "core/actions.js" } from "./core/actions.js" with { type: "text" };
export { default as "core/ask.js" } from "./core/ask.js" with { type: "text" };
export { default as "core/changes.js" } from "./core/changes.js" with { type: "text" };
export { default as "core/download.js" } from "./core/download.js" with { type: "text" };
export { default as "core/draft.js" } from "./core/draft.js" with { type: "text" };
export { default as "core/editing.js" } from "./core/editing.js" with { type: "text" };
export { default as "core/key_names.js" } from "./core/key_names.js" with { type: "text" };
export { default as "core/live.js" } from "./core/live.js" with { type: "text" };
export { default as "core/past.js" } from "./core/past.js" with { type: "text" };
export { default as "core/place.js" } from "./core/place.js" with { type: "text" };
export { default as "core/result_columns.js" } from "./core/result_columns.js" with { type: "text" };
export { default as "core/rights.js" } from "./core/rights.js" with { type: "text" };
export { default as "core/shortcuts.js" } from "./core/shortcuts.js" with { type: "text" };
export { default as "core/verdict.js" } from "./core/verdict.js" with { type: "text" };
export { default as "core/words.js" } from "./core/words.js" with { type: "text" };
export { default as "core/writes.js" } from "./core/writes.js" with { type: "text" };
export { default as "parts/chart.js" } from "./parts/chart.js" with { type: "text" };
export { default as "parts/command.js" } from "./parts/command.js" with { type: "text" };
export { default as "parts/conflicts.js" } from "./parts/conflicts.js" with { type: "text" };
export { default as "parts/dialog.js" } from "./parts/dialog.js" with { type: "text" };
export { default as "parts/events.js" } from "./parts/events.js" with { type: "text" };
export { default as "parts/field.js" } from "./parts/field.js" with { type: "text" };
export { default as "parts/heading.js" } from "./parts/heading.js" with { type: "text" };
export { default as "parts/help.js" } from "./parts/help.js" with { type: "text" };
export { default as "parts/icons.js" } from "./parts/icons.js" with { type: "text" };
export { default as "parts/key_forms.js" } from "./parts/key_forms.js" with { type: "text" };
export { default as "parts/key_search.js" } from "./parts/key_search.js" with { type: "text" };
export { default as "parts/key_tree.js" } from "./parts/key_tree.js" with { type: "text" };
export { default as "parts/leases.js" } from "./parts/leases.js" with { type: "text" };
export { default as "parts/listing.js" } from "./parts/listing.js" with { type: "text" };
export { default as "parts/locks.js" } from "./parts/locks.js" with { type: "text" };
export { default as "parts/new_key.js" } from "./parts/new_key.js" with { type: "text" };
export { default as "parts/node_table.js" } from "./parts/node_table.js" with { type: "text" };
export { default as "parts/palette.js" } from "./parts/palette.js" with { type: "text" };
export { default as "parts/query_plan.js" } from "./parts/query_plan.js" with { type: "text" };
export { default as "parts/query_results.js" } from "./parts/query_results.js" with { type: "text" };
export { default as "parts/queues.js" } from "./parts/queues.js" with { type: "text" };
export { default as "parts/ring.js" } from "./parts/ring.js" with { type: "text" };
export { default as "parts/table.js" } from "./parts/table.js" with { type: "text" };
export { default as "parts/time_slider.js" } from "./parts/time_slider.js" with { type: "text" };
export { default as "parts/value_view.js" } from "./parts/value_view.js" with { type: "text" };
export { default as "parts/version_list.js" } from "./parts/version_list.js" with { type: "text" };
export { default as "places/activity.js" } from "./places/activity.js" with { type: "text" };
export { default as "places/backups.js" } from "./places/backups.js" with { type: "text" };
export { default as "places/cluster.js" } from "./places/cluster.js" with { type: "text" };
export { default as "places/keys.js" } from "./places/keys.js" with { type: "text" };
export { default as "places/overview.js" } from "./places/overview.js" with { type: "text" };
export { default as "places/query.js" } from "./places/query.js" with { type: "text" };
export { default as "places/replication.js" } from "./places/replication.js" with { type: "text" };
export { default as "places/storage.js" } from "./places/storage.js" with { type: "text" };
export { default as "places/workers.js" } from "./places/workers.js" with { type: "text" };
