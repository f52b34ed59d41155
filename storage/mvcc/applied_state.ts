/**
 * The applied state of a tree: its last entry, the horizons, and bytes of the state machine above.
 * Every flush records it. The tree has no log: later entries are applied again after a crash.
 *
 * ```
 * index varint | term varint | last version varint
 * horizons: user varint, expiry varint, change varint, request varint
 * rules:    count varint, each: prefix (length varint, bytes) | form u8 | horizon varint |
 *           form 0, by time: retention in microseconds varint
 *           form 1, counts:  versions varint, counted from varint
 *           form 2, retired: nothing
 *           + 64 for a pattern, + 128 for a derived rule
 *           floors count as rules, and follow them: prefix | form 63 | version
 *           a catalog counts as one more rule, the last: no prefix | form 3 | 0 | see catalog.ts
 * machine:  length varint, bytes
 * ```
 *
 * @module
 */
import {
  decodeCatalog,
  type Drop,
  encodeCatalog,
  hasArrayPathIndexes,
  hasCompoundUnique,
  hasExactIndexes,
  hasLinks,
  hasPatternIndexes,
  hasWholeValueIndexes,
} from "../model/catalog.ts";
import type { ByteReader, ByteWriter } from "../env/mod.ts";
import { invariant, MalformedBytesError, UnknownFormatError } from "../env/mod.ts";
import { type Horizons, type RetentionRule, userSpace } from "../model/key_space.ts";
import { checkHorizonsFollow, checkRules, noHorizons } from "./retention.ts";
import { treePatternOf } from "./rule_scopes.ts";

/** The state as of one applied entry. */
export interface AppliedState {
  /** Index and term of the entry; 0 before the first. */
  readonly index: number;
  readonly term: number;
  /** The largest version written so far. */
  readonly lastVersion: number;
  readonly horizons: Horizons;
  /** Data of the state machine. The caller does not change it any more. */
  readonly machine: Uint8Array;
}

/** The state of an empty tree. */
export const appliedNothing: AppliedState = {
  index: 0,
  term: 0,
  lastVersion: 0,
  horizons: noHorizons,
  machine: new Uint8Array(0),
};

/** The limit of `AppliedState.machine`. */
export const machineSizeBytesMax = 65_536;

// On disk since format 2: never renumber.
const formTimed = 0;
const formCounting = 1;
const formRetired = 2;
const formCatalog = 3;
/** The same bytes. A program from before links reads no journal, and would write keys without their records. */
const formCatalogWithLinks = 4;
const formCatalogWithExactIndexes = 5;
const formCatalogWithCompoundUnique = 6;
const formCatalogWithArrayPaths = 7;
const formCatalogWithWholeValues = 8;
const formCatalogWithPatterns = 9;
// From peer protocol 20.
const formFloor = 63;
const patternFlag = 64;
const droppedFlag = 16;
const derivedFlag = 128;

export function encodeAppliedState(state: AppliedState, out: ByteWriter): void {
  invariant(
    state.machine.length <= machineSizeBytesMax,
    () => `A machine keeps up to ${machineSizeBytesMax} bytes: ${state.machine.length}`,
  );
  out.varint(state.index);
  out.varint(state.term);
  out.varint(state.lastVersion);
  encodeHorizons(state.horizons, out);
  out.bytesPrefixed(state.machine);
}

/** Appends horizons. */
export function encodeHorizons(horizons: Horizons, out: ByteWriter): void {
  checkRules(horizons.rules);
  out.varint(horizons.userVersion);
  out.varint(horizons.expiryVersion);
  out.varint(horizons.changeVersion);
  out.varint(horizons.requestVersion);
  const { catalog, floors = [] } = horizons;
  out.varint(horizons.rules.length + floors.length + (catalog === undefined ? 0 : 1));
  for (const rule of horizons.rules) {
    out.latin1Prefixed(rule.prefix);
    const flags = (rule.pattern ? patternFlag : 0) | (rule.isDerived ? derivedFlag : 0);
    if (rule.isRetired) {
      out.u8(formRetired | flags);
      out.varint(rule.version);
    } else if (rule.retentionMicros !== undefined) {
      out.u8(formTimed | flags);
      out.varint(rule.version);
      out.varint(rule.retentionMicros);
    } else {
      out.u8(formCounting | flags | (rule.droppedVersion === undefined ? 0 : droppedFlag));
      out.varint(rule.version);
      out.varint(rule.versionCount);
      // Without `countedFrom` nothing below the horizon can be read.
      out.varint(rule.countedFrom ?? rule.version);
      if (rule.droppedVersion !== undefined) out.varint(rule.droppedVersion);
    }
  }
  for (const { prefix, version } of floors) {
    out.latin1Prefixed(prefix);
    out.u8(formFloor);
    out.varint(version);
  }
  if (catalog === undefined) return;
  // So an older program says that it does not know the form.
  out.latin1Prefixed("");
  if (hasPatternIndexes(catalog)) out.u8(formCatalogWithPatterns);
  else if (hasWholeValueIndexes(catalog)) out.u8(formCatalogWithWholeValues);
  else if (hasArrayPathIndexes(catalog)) out.u8(formCatalogWithArrayPaths);
  else if (hasCompoundUnique(catalog)) out.u8(formCatalogWithCompoundUnique);
  else if (hasExactIndexes(catalog)) out.u8(formCatalogWithExactIndexes);
  else out.u8(hasLinks(catalog) ? formCatalogWithLinks : formCatalog);
  out.varint(0);
  encodeCatalog(catalog, out);
}

/** Reads a state. The result shares no memory with the source. @throws {MalformedBytesError} */
export function decodeAppliedState(reader: ByteReader): AppliedState {
  const index = reader.varint();
  const term = reader.varint();
  const lastVersion = reader.varint();
  const horizons = decodeHorizons(reader);
  const sizeBytes = reader.varint();
  if (sizeBytes > machineSizeBytesMax) {
    throw new MalformedBytesError(`A state machine record of ${sizeBytes} bytes is too large`);
  }
  return { index, term, lastVersion, horizons, machine: reader.bytes(sizeBytes).slice() };
}

/** Reads horizons. @throws {MalformedBytesError} */
export function decodeHorizons(reader: ByteReader): Horizons {
  const userVersion = reader.varint();
  const expiryVersion = reader.varint();
  const changeVersion = reader.varint();
  const requestVersion = reader.varint();
  const rules: RetentionRule[] = [];
  const floors: Drop[] = [];
  const horizons = (): Horizons => ({
    userVersion,
    expiryVersion,
    rules,
    changeVersion,
    requestVersion,
    ...floors.length > 0 && { floors },
  });
  // A rule takes several bytes, so a wrong count ends where the bytes do.
  for (let count = reader.varint(); count > 0; count--) {
    const head = { prefix: reader.latin1Prefixed(), form: reader.u8(), version: reader.varint() };
    const isCatalog = count === 1 && head.prefix === "" &&
      [
        formCatalog,
        formCatalogWithLinks,
        formCatalogWithExactIndexes,
        formCatalogWithCompoundUnique,
        formCatalogWithArrayPaths,
        formCatalogWithWholeValues,
        formCatalogWithPatterns,
      ].includes(head.form);
    if (isCatalog) return { ...horizons(), catalog: decodeCatalog(reader) };
    const { prefix, version } = head;
    const previous = (head.form === formFloor ? floors : rules).at(-1)?.prefix ?? "";
    if (head.form === formFloor) floors.push({ prefix, version });
    else rules.push(decodeRule(reader, head));
    if (previous >= prefix || prefix[0] !== userSpace) {
      throw new MalformedBytesError(`A rule is out of order: ${JSON.stringify(prefix)}`);
    }
  }
  return horizons();
}

function decodeRule(
  reader: ByteReader,
  { prefix, form, version }: { prefix: string; form: number; version: number },
): RetentionRule {
  const pattern = (form & patternFlag) === 0 ? undefined : treePatternOf(prefix);
  const nothing = {
    prefix,
    ...pattern && { pattern },
    ...(form & derivedFlag) !== 0 && { isDerived: true as const },
    retentionMicros: undefined,
    versionCount: 0,
    isRetired: false,
    version,
  };
  switch (form & ~derivedFlag & ~(pattern ? patternFlag : 0)) {
    case formTimed:
      return { ...nothing, retentionMicros: reader.varint() };
    case formCounting:
    case formCounting | droppedFlag: {
      const rule = { ...nothing, versionCount: reader.varint(), countedFrom: reader.varint() };
      if (rule.versionCount === 0) {
        throw new MalformedBytesError("A retention rule has a version count of 0");
      }
      return (form & droppedFlag) === 0 ? rule : { ...rule, droppedVersion: reader.varint() };
    }
    case formRetired:
      return { ...nothing, isRetired: true };
    default:
      throw new UnknownFormatError(`A rule has form ${form}, which requires a newer release`);
  }
}

/** Checks that nothing goes back from one state to the next. */
export function checkFollows(next: AppliedState, last: AppliedState): void {
  invariant(next.index > last.index, () => `Indexes rise: ${last.index}, then ${next.index}`);
  invariant(next.term >= last.term, () => `Terms never fall: ${last.term}, then ${next.term}`);
  invariant(
    next.lastVersion >= last.lastVersion,
    () => `Versions never fall: ${last.lastVersion}, then ${next.lastVersion}`,
  );
  checkHorizonsFollow(next.horizons, last.horizons);
}
