/**
 * The few signs that there are, each drawn on 16 by 16 with a line of 1.5 (`.icon`).
 *
 * @module
 */
import { htm } from "../core/view.js";

const paths = {
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  keys: "M2 3.5h5M4.5 3.5v9h3M4.5 8h3M10 8h4M10 12.5h4",
  cluster:
    "M8 1.8a6.2 6.2 0 0 1 5.9 4.3M14.2 8.3a6.2 6.2 0 0 1-4.6 5.7M7.4 14.2A6.2 6.2 0 0 1 1.8 8.6M2.1 6.2A6.2 6.2 0 0 1 5.8 2.2",
  storage:
    "M2.5 4c0-1.2 2.5-2 5.5-2s5.5.8 5.5 2-2.5 2-5.5 2-5.5-.8-5.5-2zM2.5 4v8c0 1.2 2.5 2 5.5 2s5.5-.8 5.5-2V4M2.5 8c0 1.2 2.5 2 5.5 2s5.5-.8 5.5-2",
  backups: "M2.5 8a5.7 5.7 0 1 0 1.7-4L2.5 5.6M2.5 2v3.6h3.6M8 5v3.2l2.2 1.3",
  activity: "M2 4h1M2 8h1M2 12h1M6 4h8M6 8h8M6 12h5",
  query: "M2 3h12L9.5 8.5V13l-3-1.5v-3z",
  workers: "M2 4h2.5v8H2zM6.8 4h2.5v8H6.8zM12 5.5 14.5 8 12 10.5",
  replication: "M2 5h11M10.5 2.5 13 5l-2.5 2.5M14 11H3M5.5 8.5 3 11l2.5 2.5",
  more: "M2.6 8h.8M7.6 8h.8M12.6 8h.8",
  search: "M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10zM10.8 10.8 14 14",
  folder: "M6 4l4 4-4 4",
  theme: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 2v12M10.5 2.6v10.8M12.7 4.4v7.2",
};

/** An icon by its name; it says nothing to a screen reader. */
export const Icon = (
  { name, size = 16 },
) => htm`<svg class="icon" width=${size} height=${size} viewBox="0 0 16 16" aria-hidden="true">
    <path d=${paths[name]} />
  </svg>`;
