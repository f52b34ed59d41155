/**
 * Keys as a tree, and one of them with its past: a handle goes to any moment that is kept, and shows tree
 * and value as they were then.
 *
 * @module
 */
import { ask, keyPath, queryOf, serverNow } from "../core/ask.js";
import { isEditable } from "../core/changes.js";
import { useDraft } from "../core/draft.js";
import { toEditor } from "../core/editing.js";
import { tupleOf } from "../../../formats/tuples.js";
import { bytesOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { findSpans, lookAt, nextMark, stampAt } from "../core/past.js";
import { go } from "../core/place.js";
import { may, maySome, rightsInWords } from "../core/rights.js";
import { htm, useEffect, useState } from "../core/view.js";
import { ago, clock, duration } from "../core/words.js";
import {
  failureText,
  remainingMs,
  restoredTtlMs,
  revertKey,
  ttlText,
  writeText,
} from "../core/writes.js";
import { Command } from "../parts/command.js";
import { ConflictNotice } from "../parts/conflicts.js";
import { TtlForm, ValueForm } from "../parts/key_forms.js";
import { SearchBox, SearchResults } from "../parts/key_search.js";
import { KeyTree } from "../parts/key_tree.js";
import { NewKey } from "../parts/new_key.js";
import { TimeSlider } from "../parts/time_slider.js";
import { ValueView } from "../parts/value_view.js";
import { VersionList } from "../parts/version_list.js";

const versionCountMax = 50;

/**
 * Writes, deletes and brings back, each with a way to undo it, so nothing asks "are you sure?". None of
 * them happens if somebody else has changed the key meanwhile.
 */
function makeDeeds({ name, current, refresh, say }) {
  const hadValue = current?.op === "set", known = hadValue ? current.versionstamp : null;
  const path = keyPath(name), shown = showKey(name);
  const attempt = async (deed, text, undo) => {
    try {
      const { versionstamp, isDetached } = await deed();
      if (isDetached) text += ", without its lease";
      say({ text, undo: undo && (() => undo(versionstamp)) });
      return true;
    } catch (problem) {
      say({ text: failureText(problem) });
      return false;
    } finally {
      refresh();
    }
  };
  const remove = (onlyIf) => ask(`/v1/kv/${path}`, { method: "DELETE", onlyIf });
  const revert = async (write, keepLease = write.version.lease && true) => {
    try {
      const done = await revertKey(name, write, keepLease);
      return { ...done, isDetached: !keepLease && (write.version.lease || current?.lease) };
    } catch (problem) {
      const isLost = keepLease && problem.code === "lease_not_found";
      if (isLost && confirm("Its lease has ended. Write it anyway?")) return revert(write, false);
      const isAttached = problem.details?.reason === "detaches_lease";
      if (isAttached && confirm("Detach the key from its lease?")) return revert(write, false);
      throw problem;
    }
  };
  const restored = (ttlMs, detail = "") =>
    `${shown} was restored${detail}${ttlMs ? ` and expires in ${duration(ttlMs)}` : ""}`;
  const undo = (onlyIf) => {
    const ttlMs = restoredTtlMs(current);
    return attempt(() => revert({ version: current, ttlMs, onlyIf }), restored(ttlMs));
  };
  const undoWrite = (written) =>
    hadValue ? undo(written) : attempt(() => remove(written), `${shown} was deleted again`);
  return {
    bringBack(version) {
      const ttlMs = restoredTtlMs(version, current);
      const text = restored(ttlMs, ` to its value at ${clock(version.time)}`);
      return attempt(() => revert({ version, ttlMs, onlyIf: known }), text, undoWrite);
    },
    remove: () => attempt(() => remove(known), `${shown} was deleted`, () => undo(null)),
    save(text) {
      const write = {
        text,
        contentType: current.contentType,
        ...current.lease ? { keepTtl: true } : { ttl: ttlText(remainingMs(current)) },
        onlyIf: known,
      };
      return attempt(() => writeText(name, write), `${shown} was saved`, undoWrite);
    },
    setTtl(ttl) {
      const text = `${shown} ${ttl === undefined ? "no longer expires" : `expires in ${ttl}`}`;
      return attempt(() => revert({ version: current, ttl, onlyIf: known }), text, undoWrite);
    },
    /** Returns the current version with its stored text, which history has only in parsed form, or null. */
    async readStored() {
      try {
        const { text, etag } = await ask(`/v1/kv/${path}`, { isRaw: true });
        if (etag?.includes(known) ?? true) return { ...current, text };
        say({ text: failureText({ code: "precondition_failed" }) });
      } catch (problem) {
        say({ text: problem.message });
      }
      refresh();
      return null;
    },
  };
}

function describe(version, at) {
  if (!version) return "not created yet";
  const deed = version.op === "set" ? `${version.contentType}, written` : "deleted";
  const time = version.originTime ?? version.time;
  const when = at === null ? ago(time) : `at ${clock(time)}`;
  const rest = version.expiresAt ? Date.parse(version.expiresAt) - serverNow() : 0;
  const end = rest > 0 ? `, expires in ${duration(rest)}` : "";
  return `${deed} ${when}${version.token ? ` by ${version.token}` : ""}${
    version.cluster ? ` in ${version.cluster}` : ""
  }${version.label ? ` (${version.label})` : ""}${end}${
    version.lease ? `; attached to lease ${version.lease}` : ""
  }`;
}

/** A lock is an expiring key with the value `held by NAME`. For plain `held`, the writer's token identifies the holder. */
function LockHolder({ name, version }) {
  const found = version?.expiresAt && typeof version.value === "string" &&
    /^held(?: by (.+))?$/s.exec(version.value);
  if (!found || (!found[1] && !name.startsWith("lock/"))) return null;
  const holder = found[1] ??
    (version.token ? `token ${version.token}` : `a client of ${version.node}`);
  return htm`<p class="notice plain"><span>Lock held by <b>${holder}</b></span></p>`;
}

/** Every state of a key's page has this. On a phone, its link is the way back to the tree. */
function KeyHeading({ name, children }) {
  const shown = showKey(name);
  const slash = tupleOf(bytesOf(name))?.database.length ?? shown.lastIndexOf("/") + 1;
  return htm`<header class="key-title">
    <a class="back" href="#/keys">All keys</a>
    <h1 class="mono"><span class="soft">${shown.slice(0, slash)}</span>${shown.slice(slash)}</h1>
    <p class="soft small">${children}</p>
  </header>`;
}

/** The page of a key that has no value to show. */
const Message = ({ name, children = "Loading …" }) =>
  htm`<article><${KeyHeading} name=${name} /><p class="nothing">${children}</p></article>`;

function Title({ name, at, version }) {
  const { value: home } = useAnswer(`/v1/shards/locate?${queryOf({ key: name })}`);
  const where = home &&
    `; stored in shard ${home.shard}${home.leader ? `, led by ${home.leader}` : ""}`;
  return htm`<${KeyHeading} name=${name}>${describe(version, at)}${where}<//>`;
}

/** The way through the past; `move` takes a time or null for now. */
const Steps = ({ at, marks, from, to, move }) => htm`
    <button class="bare" data-key="[" onClick=${() => move(nextMark(marks, at ?? to, -1) ?? from)}>
      ← Older
    </button>
    <button class="bare" data-key="]" disabled=${at === null}
      onClick=${() => move(nextMark(marks, at ?? to, 1) ?? null)}>Newer →</button>
    ${
      at !== null && htm`
      <b class="then">As of ${ago(at)}</b>
      <button data-key="n" onClick=${() => move(null)}>Back to now <kbd>N</kbd></button>`
    }
    <span class="space" />`;

/** The buttons above a value: the way through its past, and the changes to it. */
function Deeds(
  { view, at, move, deeds, isReadOnly, editValue, editTtl, showsChanges, showChanges },
) {
  const { versions, index, version, lastValue } = view;
  const hasValue = version?.op === "set", isNow = at === null;
  const bringBack = () => {
    deeds.bringBack(lastValue);
    move(null);
  };
  return htm`<div class="deeds">
    <${Steps} at=${at} move=${move} ...${view} />
    ${
      hasValue && htm`
      <button class="bare wide" data-key="d" onClick=${() => showChanges(!showsChanges)}>
        ${showsChanges ? "Hide" : "Show"} changes
      </button>`
    }
    ${
      lastValue && (index > 0 || !hasValue) && htm`
      <button class="main" data-key="r" disabled=${isReadOnly} onClick=${bringBack}>
        ${versions[0].op === "set" ? "Restore this version" : "Undelete"} <kbd>R</kbd>
      </button>`
    }
    ${
      isNow && hasValue && htm`
      ${
        isEditable(version) && htm`
        <button disabled=${isReadOnly} onClick=${editValue}>Edit</button>`
      }
      <button disabled=${isReadOnly} onClick=${editTtl}>Set TTL</button>
      <button data-key="x" disabled=${isReadOnly} onClick=${deeds.remove}>Delete</button>`
    }
  </div>`;
}

/** The history of a key with its values. They are read again only when there is a new version. */
function useHistory(name, isAlone) {
  const path = `/v1/history/${keyPath(name)}?${isAlone ? "consistency=eventual&" : ""}`;
  const { value: newest, problem, refresh } = useAnswer(`${path}limit=1&values=false`, 2000);
  const { value: history, refresh: read } = useAnswer(`${path}limit=${versionCountMax}`);
  const version = newest?.versions[0]?.versionstamp;
  useEffect(() => {
    if (version && version !== history?.versions[0]?.versionstamp) read();
  }, [version]);
  return { history, problem, refresh };
}

/** The draft holds the version with which the edit began, so that a newer one is never overwritten. */
function EditForm({ name, edit, refresh, say }) {
  const { kind, version } = edit.draft;
  if (!version) return htm`<p class="nothing">Loading …</p>`;
  const deeds = makeDeeds({ name, current: version, refresh, say });
  const saveWith = (write) => async (input) => void (await write(input) && edit.finish());
  return kind === "ttl"
    ? htm`<${TtlForm} edit=${edit} save=${saveWith(deeds.setTtl)} />`
    : htm`<${ValueForm} edit=${edit} save=${saveWith(deeds.save)} />`;
}

function OneKey({ name, at, chosen, isAlone, isReadOnly, say }) {
  const { history, problem, refresh } = useHistory(name, isAlone);
  const edit = useDraft(`key ${name}`);
  const [showsChanges, showChanges] = useState(true);
  const form = edit.draft && htm`<${EditForm} name=${name} edit=${edit} refresh=${refresh}
    say=${say} />`;
  if (form && (!history || problem?.code === "key_not_found")) {
    return htm`<article><${Title} name=${name} at=${null}
      version=${edit.draft.version} />${form}</article>`;
  }
  if (problem?.code === "key_not_found") {
    return htm`<${Message} name=${name}>There is no key <code>${
      showKey(name)
    }</code>, and no old version of it is retained.<//>`;
  }
  if (!history) return htm`<${Message} name=${name}>${problem?.message}<//>`;
  const view = lookAt(history, at, { chosen });
  const { versions, index, version, from, to } = view;
  const deeds = makeDeeds({ name, current: versions[0], refresh, say });
  const move = (time, version) =>
    go("keys", name, { at: time && new Date(time).toISOString(), version }, { isSame: true });
  const choose = (place) =>
    place === 0 ? move(null) : move(versions[place].at, versions[place].versionstamp);
  const editValue = async () => {
    // The draft begins before the response arrives, so that early keystrokes trigger no shortcut.
    if (!edit.begin({ kind: "value" })) return;
    const stored = await deeds.readStored();
    if (stored) edit.update({ version: stored, text: toEditor(stored.text) });
    else edit.finish();
  };
  const editTtl = () => edit.begin({ kind: "ttl", version: versions[0], ttl: "" });
  const before = showsChanges ? versions[index + 1] : undefined;
  return htm`<article class=${at === null ? "" : "past-time"}>
    <${Title} name=${name} at=${at} version=${version} />
    <${LockHolder} name=${name} version=${version} />
    <${ConflictNotice} name=${name} />
    ${
      !form && htm`
      <${TimeSlider} from=${from} to=${to} time=${at} change=${move} marks=${view.marks}
        spans=${findSpans(view)} label="Point in time to show" />
      <${Deeds} view=${view} at=${at} move=${move} deeds=${deeds} isReadOnly=${isReadOnly}
        editValue=${editValue} editTtl=${editTtl} showsChanges=${showsChanges}
        showChanges=${showChanges} />`
    }
    <div class="key-body">
      ${
        form || htm`<${ValueView} version=${version} before=${before}
        lastValue=${view.lastValue} />`
      }
      <${VersionList} versions=${versions} index=${index} choose=${choose} />
    </div>
  </article>`;
}

/** A browser folds the keys `.` and `..` out of every path, so they have no history here. A list has their value. */
function DotKey({ name, at, isAlone }) {
  const consistency = at === null && isAlone ? "eventual" : undefined;
  const query = queryOf({ start: name, end: `${name}\0`, at: stampAt(at), consistency });
  const { value, problem } = useAnswer(`/v1/kv?${query}`, at === null ? 2000 : 0);
  if (!value) return htm`<${Message} name=${name}>${problem?.message}<//>`;
  const [entry] = value.entries;
  if (!entry) return htm`<${Message} name=${name}>There is no key <code>${name}</code>.<//>`;
  return htm`<article class=${at === null ? "" : "past-time"}>
    <${KeyHeading} name=${name}>${entry.contentType}${at === null ? "" : `, as of ${ago(at)}`}.
      This key cannot be used in a URL, so its history is not shown and only a transaction can change it.<//>
    <${ValueView} version=${{ ...entry, op: "set" }} />
  </article>`;
}

const moments = {
  "1 minute": 60_000,
  "10 minutes": 600_000,
  "1 hour": 3_600_000,
  "1 day": 86_400_000,
};

/** Shown without a key: the way to one, and to keys that are deleted. */
function Hint({ at, say }) {
  const move = (time) => go("keys", "", { at: time && new Date(time).toISOString() });
  if (at !== null) {
    const command = `ankylo restore --prefix PREFIX/ --to ${new Date(at).toISOString()}`;
    return htm`<div class="nothing">
      <p><b class="then">Showing keys as of ${ago(at)}.</b>
        <button class="bare" data-key="n"
          onClick=${() => move(null)}>Back to now <kbd>N</kbd></button></p>
      <p>Select a key to restore it, or restore all keys with a prefix:</p>
      <${Command} say=${say} text=${command} />
    </div>`;
  }
  return htm`<div class="nothing">
    <p>Select a key, or search for a part of its name. Each key has a version history,
      which shows who changed it and lets you restore an earlier value.</p>
    <p>To find a deleted key, browse the keys as of
      ${
        Object.entries(moments).map(([name, ms]) =>
          htm` <button onClick=${() => move(Date.now() - ms)}>${name}</button>`
        )
      } ago.</p>
  </div>`;
}

export function Keys({ place, who, overview, say }) {
  const isAlone = !overview.canWrite;
  const creation = useDraft("new key");
  // A key may end with a slash too.
  const name = place.query.folder ? "" : place.rest;
  const at = Date.parse(place.query.at) || null;
  return htm`<div class=${`keys ${name ? "has-key" : ""}`}>
    ${!name && htm`<h1 class="hidden">Keys</h1>`}
    ${
      isAlone && htm`<p class="notice">
      There is no leader, so this data is read locally from ${overview.node} and may be stale.
    </p>`
    }
    <${KeyTree} chosen=${place.rest} at=${at} isAlone=${isAlone}>
      ${
        !overview.standby && maySome(who, "write") && htm`<button
        onClick=${() => creation.begin({})}>New key</button>`
      }
      <${SearchBox} search=${place.query.search} at=${place.query.at} />
    <//>
    ${creation.draft && htm`<${NewKey} who=${who} say=${say} edit=${creation} />`}
    ${
      name && !may(who, "read", name)
        ? htm`<${Message} name=${name}>The token may not read <code>${
          showKey(name)
        }</code>. It has ${rightsInWords(who)}.<//>`
        : name
        ? htm`<${name === "." || name === ".." ? DotKey : OneKey} key=${name} name=${name} at=${at}
        chosen=${place.query.version}
        isAlone=${isAlone} isReadOnly=${Boolean(overview.standby) || !may(who, "write", name)}
        say=${say} />`
        : place.query.search
        ? htm`<${SearchResults} key=${`${at} ${place.query.search}`} search=${place.query.search}
        at=${place.query.at} isAlone=${isAlone} who=${who} />`
        : htm`<${Hint} at=${at} say=${say} />`
    }
  </div>`;
}
