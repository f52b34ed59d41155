/**
 * Translates the times in requests into versions. The two differ after a step of the clocks.
 *
 * @module
 */
import type { TimeScale } from "../node/mod.ts";
import { distinctVersions, likelyVersions, meaningsOf } from "../node/definitions.ts";
import { RequestError } from "./errors.ts";
import { parseMoment, parseVersionstamp, timeText, versionstampText } from "./times.ts";

/** The node's knowledge of the time. */
export interface TimeSource {
  agreedMicros(): number | undefined;
  /** Undefined if the clocks have never stepped. */
  timeScale?(): TimeScale | undefined;
}

/** Covers the age of an HTTP worker's copy of the scale, and a client's clock. */
const aheadMicrosMax = 2_000_000;

/**
 * Returns the version of a versionstamp, a time or an age; `undefined` for any other text.
 *
 * @throws {RequestError} `invalid_request` for a time with several meanings.
 */
export function versionOfMoment(given: string, source?: TimeSource): number | undefined {
  const text = given.trim();
  const stamped = parseVersionstamp(text);
  if (stamped !== undefined) return stamped;
  const nowMs = (source?.agreedMicros() ?? Date.now() * 1_000) / 1_000;
  const wallMicros = parseMoment(text, nowMs);
  const scale = source?.timeScale?.();
  if (wallMicros === undefined || scale === undefined) return wallMicros;
  const meanings = meaningsOf(scale.samples, wallMicros);
  if (parseMoment(text) === undefined) return meanings.corrected;
  const isAvailable = (version: number) =>
    version >= scale.oldestVersion && version <= scale.versionNow + aheadMicrosMax;
  // The client may be repeating a commit time from a response.
  const isCommitTime = isCommitTimeText(text, wallMicros) &&
    isAvailable(wallMicros);
  const meant = likelyVersions(meanings, { wallMicros, isAvailable });
  const versions = distinctVersions(isCommitTime ? [wallMicros, ...meant] : meant);
  if (versions.length < 2) return versions.at(0) ?? meanings.corrected;
  const choices = versions.map((one) => `${versionstampText(one)} (commit time ${timeText(one)})`);
  throw new RequestError(
    "invalid_request",
    `Ambiguous time ${text}: the cluster's clock was changed; use the versionstamp ` +
      choices.join(" or "),
  );
}

/** Tells whether a time has the form and the precision with which responses show a commit time. */
export function isCommitTimeText(text: string, micros: number): boolean {
  return micros % 1_000 !== 0 && text === timeText(micros);
}
