/**
 * Mistakes that must not compile, each beside its correct form. This file never runs: the gate's type check fails
 * if an expected error is missing.
 *
 * @module
 */
import type { Unread } from "../../server/config/readers.ts";
import type { None } from "../../server/wire/type_checks.ts";
import type { Unreported } from "../../server/telemetry/request_counts.ts";

export type Settings = [
  None<Unread<{ name: "cursorsMax" | "retention" } | { name: "old"; deprecation: "ignored" }>>,
  // @ts-expect-error: Nothing reads the setting.
  None<Unread<{ name: "unread" }>>,
];

export type Counters = [
  None<Unreported<{ http_rate_refused: ["counter", ""]; http_things: ["gauge", ""] }>>,
  // @ts-expect-error: The counter is not in `RequestCounts`, so HTTP workers would not report it.
  None<Unreported<{ http_things: ["counter", ""] }>>,
];
