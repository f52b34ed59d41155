/**
 * Keys as a tree, and one of them with its past: a handle goes to any moment that is kept, and shows tree
 * and value as they were then.
 *
 * @module
 */
import { ask, keyPath, queryOf, serverNow } from "../core/ask.js";
import { isEditable } from "../core/changes.js";
import { cliCommand } from "../core/commands.js";
import { useDraft } from "../core/draft.js";
import { toEditor } from "../core/editing.js";
import { tupleOf } from "../../../formats/tuples.js";
import { deletionQuestion, keyActions, lockOf } from "../core/key_actions.js";
import { useHistory, useListableTime } from "../core/key_history.js";
import { bytesOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { findSpans, lookAt, stampAt } from "../core/past.js";
import { go } from "../core/place.js";
import { may, maySome, rightsInWords } from "../core/rights.js";
import { htm, useEffect, useState } from "../core/view.js";
import { ago, clock, duration } from "../core/words.js";
import { failureText, isConcurrent, restoredTtlMs, ttlText } from "../core/writes.js";
import { Action } from "../parts/action.js";
import { Command, Credentials } from "../parts/command.js";
import { ConflictNotice } from "../parts/conflicts.js";
import { TtlForm, ValueForm } from "../parts/key_forms.js";
import { SearchBox, SearchResults } from "../parts/key_search.js";
import { KeyTree } from "../parts/key_tree.js";
import { NewKey } from "../parts/new_key.js";
import { TimeSlider } from "../parts/time_slider.js";
import { ValueView } from "../parts/value_view.js";
import { VersionList } from "../parts/version_list.js";

const endings = { delete: "deleted", expire: "expired", drop: "dropped with its partition" };

function describe(version, at) {
  if (!version) return "no version";
  const deed = endings[version.op] ?? `${version.contentType}, written`;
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

/** For a lock that names no holder, the writer's token identifies it. */
function LockHolder({ name, version }) {
  const lock = lockOf(name, version);
  if (!lock) return null;
  const holder = lock.holder ??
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

/** Steps through the versions. `choose` takes the index of one, and `move` a time or null for now. */
function Steps({ at, view: { versions, index }, choose, move }) {
  const isOldest = index < 0 || index === versions.length - 1;
  return htm`
    <button class="bare" data-key="[" disabled=${isOldest} onClick=${() => choose(index + 1)}>
      ← Older
    </button>
    <button class="bare" data-key="]" disabled=${at === null}
      onClick=${() =>
        choose(index < 0 ? versions.length - 1 : Math.max(0, index - 1))}>Newer →</button>
    ${
      at !== null && htm`
      <b class="then">As of ${ago(at)}</b>
      <button data-key="n" onClick=${() => move(null)}>Back to now <kbd>N</kbd></button>`
    }
    <span class="space" />`;
}

/** The buttons that change the key, as far as they apply to the version that is shown. */
function Changes({ view, at, move, actions, question, isReadOnly, editValue, editTtl }) {
  const { versions, index, version, lastValue } = view;
  const hasValue = version?.op === "set";
  const restore = async (send) => {
    const result = await actions.restore(lastValue)(send);
    move(null);
    return result;
  };
  return htm`
    ${
      lastValue && (index > 0 || !hasValue) && htm`
      <${Action} class="main" data-key="r" disabled=${isReadOnly} run=${restore}>
        ${versions[0].op === "set" ? "Restore this version" : "Undelete"} <kbd>R</kbd>
      <//>`
    }
    ${
      at === null && hasValue && htm`
      ${
        isEditable(version) && htm`
        <button disabled=${isReadOnly} onClick=${editValue}>Edit</button>`
      }
      <button disabled=${isReadOnly} onClick=${editTtl}>Set TTL</button>
      <${Action} data-key="x" disabled=${isReadOnly} question=${question}
        run=${actions.remove}>Delete<//>`
    }`;
}

/** Returns a version with its stored text, which the history has only in parsed form. */
async function withStoredText(name, version) {
  const { text, etag } = await ask(`/v1/kv/${keyPath(name)}`, { isRaw: true });
  if (etag?.includes(version.versionstamp) ?? true) return { ...version, text };
  throw new Error(failureText({ code: "precondition_failed" }));
}

async function readNewest(name) {
  try {
    return (await ask(`/v1/history/${keyPath(name)}?limit=1`)).versions[0];
  } catch (problem) {
    if (problem.code !== "key_not_found") throw problem;
    return { op: "delete" };
  }
}

/** A save replaces only a version that the form shows: the one with which the edit began, or the `other` one. */
function EditForm({ name, edit, retentionMs, refresh }) {
  const { kind, version, other } = edit.draft;
  if (!version) return htm`<p class="nothing">Loading …</p>`;
  const actions = keyActions({ name, current: other ?? version, retentionMs, refresh });
  const saveWith = (workOf) => (input) => async (send) => {
    try {
      const result = await workOf(input)(send);
      edit.finish();
      return result;
    } catch (problem) {
      if (isConcurrent(problem)) edit.change({ other: await readNewest(name) });
      throw problem;
    }
  };
  const saveText = (text) =>
    actions.save({ text, contentType: version.contentType, ttl: ttlText(restoredTtlMs(version)) });
  return kind === "ttl"
    ? htm`<${TtlForm} edit=${edit} save=${saveWith(actions.setTtl)} />`
    : htm`<${ValueForm} edit=${edit} save=${saveWith(saveText)} />`;
}

function OneKey({ name, at, chosen, isAlone, isReadOnly, say }) {
  const { history, problem, retentionMs, refresh, readOlder, olderProblem } = useHistory(
    name,
    isAlone,
  );
  const edit = useDraft(`key ${name}`);
  const [showsChanges, showChanges] = useState(true);
  const view = history && lookAt(history, at, { chosen });
  // The last version that was read needs the one before it, for its changes and for Older.
  const needsOlder = history?.cursor && view.index === view.versions.length - 1;
  useEffect(() => void (needsOlder && readOlder()), [needsOlder]);
  const form = edit.draft && htm`<${EditForm} name=${name} edit=${edit} retentionMs=${retentionMs}
    refresh=${refresh} />`;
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
  const { versions, index, version, from, to } = view;
  const state = { current: versions[0], retentionMs };
  const move = (time, version) =>
    go("keys", name, { at: time && new Date(time).toISOString(), version }, { isSame: true });
  const choose = (place) =>
    place === 0 ? move(null) : move(versions[place].at, versions[place].versionstamp);
  const editValue = async () => {
    // The draft begins before the response arrives, so that early keystrokes trigger no shortcut.
    if (!edit.begin({ kind: "value" })) return;
    try {
      const stored = await withStoredText(name, versions[0]);
      edit.update({ version: stored, text: toEditor(stored.text) });
    } catch ({ message }) {
      say({ text: message });
      edit.finish();
      refresh();
    }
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
      <div class="deeds">
        <${Steps} at=${at} view=${view} choose=${choose} move=${move} />
        ${
          version?.op === "set" && htm`
          <button class="bare" data-key="d" onClick=${() => showChanges(!showsChanges)}>
            ${showsChanges ? "Hide" : "Show"} changes
          </button>`
        }
        <${Changes} view=${view} at=${at} move=${move} isReadOnly=${isReadOnly}
          actions=${keyActions({ name, ...state, refresh })} editValue=${editValue}
          editTtl=${editTtl} question=${deletionQuestion(name, state)} />
      </div>`
    }
    <div class="key-body">
      ${
        form || (index < 0 && history.cursor
          ? htm`<p class="nothing">That time precedes the versions in the list. Show older versions to reach it.</p>`
          : htm`<${ValueView} version=${version} before=${before} lastValue=${view.lastValue} />`)
      }
      <${VersionList} versions=${versions} index=${index} choose=${choose}
        readOlder=${history.cursor ? readOlder : undefined} problem=${olderProblem} />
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
function Hint({ at, canRestore, say }) {
  const move = (time) => go("keys", "", { at: time && new Date(time).toISOString() });
  if (at !== null) {
    const command = cliCommand(`restore --prefix PREFIX/ --to ${new Date(at).toISOString()}`);
    return htm`<div class="nothing">
      <p><b class="then">Showing keys as of ${ago(at)}.</b>
        <button class="bare" data-key="n"
          onClick=${() => move(null)}>Back to now <kbd>N</kbd></button></p>
      ${
        canRestore && htm`<p>Select a key to restore it, or restore all keys with a prefix:</p>
      <${Command} say=${say} text=${command} />
      <${Credentials} />`
      }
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

/** Says that the keys are listed at a later time than the one that was asked for. */
const TooOld = ({ at, shown, isAdmin }) => htm`<p class="notice" role="status">
    <span><b>Keys from ${ago(at)} are no longer retained.</b>${" "}
      ${
        shown === null ? "The current keys are shown." : "The oldest retained state is shown."
      }${" "}
      Older data needs a ${
        isAdmin ? htm`<a class="link" href="#/backups">backup</a>` : "backup"
      }.</span>
  </p>`;

export function Keys({ place, who, isAdmin, overview, say }) {
  const isAlone = !overview.canWrite;
  const creation = useDraft("new key");
  // A key may end with a slash too.
  const name = place.query.folder ? "" : place.rest;
  const at = Date.parse(place.query.at) || null;
  const listable = useListableTime(at);
  const listedAt = listable.time && new Date(listable.time).toISOString() || undefined;
  return htm`<div class=${`keys ${name ? "has-key" : ""}`}>
    ${!name && htm`<h1 class="hidden">Keys</h1>`}
    ${
      isAlone && htm`<p class="notice">
      The cluster cannot accept writes, so this data is read locally from ${overview.node} and may be stale.
    </p>`
    }
    ${
      listable.isTooOld && !name &&
      htm`<${TooOld} at=${at} shown=${listable.time} isAdmin=${isAdmin} />`
    }
    <${KeyTree} chosen=${place.rest} at=${listable.time ?? null} isAlone=${isAlone}>
      ${
        !overview.standby && maySome(who, "write") && htm`<button
        onClick=${() => creation.begin({})}>New key</button>`
      }
      <${SearchBox} search=${place.query.search} at=${place.query.at} />
      ${
        listable.isTooOld && name && htm`<p class="soft small">
        This list is as of ${ago(listable.time ?? Date.now())}; older lists are not retained.
      </p>`
      }
    <//>
    ${creation.draft && htm`<${NewKey} who=${who} edit=${creation} />`}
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
        ? htm`<${SearchResults} key=${`${listedAt} ${place.query.search}`} search=${place.query.search}
        at=${listedAt} isAlone=${isAlone} who=${who} />`
        : htm`<${Hint} at=${listable.time ?? null} canRestore=${
          !overview.standby && maySome(who, "write")
        }
        say=${say} />`
    }
  </div>`;
}
