/**
 * The changes to one key, as work for `parts/action.js`. Each is conditional on the version that the user saw, and
 * comes with an Undo if the value that it replaces is retained long enough.
 *
 * @module
 */
import { keyPath } from "./ask.js";
import { showKey } from "./key_names.js";
import { clock, duration } from "./words.js";
import { failureText, restoredLifetime, restoredTtlMs, writeText } from "./writes.js";

/** How long the toast offers Undo. */
const undoMs = 8_000;

const isTooShort = (retentionMs) => (retentionMs ?? Infinity) < undoMs;

/** A lock is an expiring key with the value `held by NAME`. Returns `{ holder }`, or undefined for any other key. */
export function lockOf(name, version) {
  const found = version?.expiresAt && typeof version.value === "string" &&
    /^held(?: by (.+))?$/s.exec(version.value);
  return found && (found[1] || name.startsWith("lock/")) ? { holder: found[1] } : undefined;
}

/** Returns the question to ask before a deletion that Undo may be unable to reverse; otherwise undefined. */
export function deletionQuestion(name, { current, retentionMs }) {
  if (current.op !== "set") return undefined;
  const reason = isTooShort(retentionMs)
    ? "Its old values are not retained long enough for Undo."
    : current.lease
    ? "Undo cannot attach it to its lease again once that has ended."
    : lockOf(name, current)
    ? "It is a lock, and Undo does not give it back to its holder."
    : current.contentType.startsWith("application/x-ankylo-")
    ? "A queue maintains this key, so Undo may be refused."
    : undefined;
  return reason && `Delete ${showKey(name)}? ${reason}`;
}

/** `current` is the newest version that the user saw. `refresh` is called after every attempt. */
export function keyActions({ name, current, retentionMs = Infinity, refresh = () => {} }) {
  const hadValue = current.op === "set", known = hadValue ? current.versionstamp : null;
  const shown = showKey(name);

  /** Makes work of `write(send)`, which returns the new versionstamp. `undo` takes that and returns work. */
  const work = (write, text, undo) => async (send) => {
    try {
      const { versionstamp, isDetached } = await write(send);
      const canUndo = !hadValue || !isTooShort(retentionMs);
      return {
        text: isDetached ? `${text}, without its lease` : text,
        undo: canUndo ? undo?.(versionstamp) : undefined,
      };
    } catch (problem) {
      throw Object.assign(problem, { message: failureText(problem) });
    } finally {
      refresh();
    }
  };
  const remove = (onlyIf) => (send) =>
    send(`/v1/kv/${keyPath(name)}`, { method: "DELETE", onlyIf });
  const revert = (version, lifetime, onlyIf) => async (send) => {
    const request = (keepLease) => {
      const json = { revertTo: version.versionstamp, ...lifetime(), keepLease };
      return send(`/v1/history/${keyPath(name)}`, { json, onlyIf });
    };
    try {
      return await request(version.lease ? true : undefined);
    } catch (problem) {
      const question = detachingQuestion(problem, version);
      if (question === undefined || !confirm(question)) throw problem;
      return { ...await request(false), isDetached: true };
    }
  };
  const restore = (onlyIf) =>
    work(revert(current, () => restoredLifetime(current), onlyIf), `${shown} was restored`);
  const undoWrite = (written) =>
    hadValue ? restore(written) : work(remove(written), `${shown} was deleted again`);

  return {
    remove: work(remove(known), `${shown} was deleted`, () => restore(null)),
    restore(version) {
      const ttlMs = restoredTtlMs(version, current);
      const end = ttlMs ? ` and expires in ${duration(ttlMs)}` : "";
      const text = `${shown} was restored to its value at ${clock(version.time)}${end}`;
      return work(
        revert(version, () => restoredLifetime(version, current), known),
        text,
        undoWrite,
      );
    },
    /** `content` has the fields of `writeText`. A key that exists keeps its TTL and its lease. */
    save(content, verb = "saved") {
      const write = { ...content, ...hadValue && { ttl: undefined, keepTtl: true }, onlyIf: known };
      return work((send) => writeText(send, name, write), `${shown} was ${verb}`, undoWrite);
    },
    setTtl(ttl) {
      const text = `${shown} ${ttl === undefined ? "no longer expires" : `expires in ${ttl}`}`;
      return work(revert(current, () => ({ ttl, keepTtl: false }), known), text, undoWrite);
    },
  };
}

/** Returns a question if a failed revert could succeed without a lease. */
function detachingQuestion({ code, details }, version) {
  if (details?.reason === "detaches_lease") return "Detach the key from its lease?";
  if (!version.lease) return undefined;
  if (code === "lease_not_found") return "Its lease has ended. Write it anyway?";
  return /^(lease_|forbidden$)/.test(code)
    ? "It cannot be attached to its lease. Write it without the lease?"
    : undefined;
}
