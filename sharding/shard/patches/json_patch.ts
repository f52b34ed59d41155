/**
 * JSON Patch (RFC 6902), with its paths in JSON Pointer (RFC 6901).
 *
 * @module
 */
import { StepMeter, type Steps } from "../../../storage/env/mod.ts";
import type { FailedOperation } from "../model/patch_failure.ts";
import { fitsDepth, Mark, memberOf, spaceEnd, type Span, stringOf, valueEnd } from "./json_scan.ts";
import {
  areEqual,
  Container,
  flattened,
  type JsonNode,
  type Member,
  opened,
  sizeOf,
} from "./json_tree.ts";
import {
  checkSize,
  type PatchBudget,
  patchDepthMax,
  PatchError,
  patchOperationCountMax,
  tooDeep,
} from "./limits.ts";

/** One operation, with its pointers split into names. */
export type PatchOperation =
  & { readonly pointer: string; readonly path: readonly string[] }
  & (
    | { readonly op: "add" | "replace" | "test"; readonly value: Span }
    | { readonly op: "move" | "copy"; readonly from: readonly string[] }
    | { readonly op: "remove" }
  );

/** The limits under which a document is edited. */
export interface EditLimits {
  readonly budget: PatchBudget;
  readonly sizeBytesMax: number;
}

const ops = ["add", "remove", "replace", "move", "copy", "test"] as const;
const indexPattern = /^(?:0|[1-9]\d*)$/;
/** Longest path that an error repeats. */
const shownLengthMax = 256;

/** Reads a patch from valid JSON. Unknown members are ignored, as the RFC requires. @throws {PatchError} */
export function* parseJsonPatch({ bytes, start, end }: Span): Steps<PatchOperation[]> {
  if (bytes[start] !== Mark.arrayStart) throw malformed("it must be an array of operations");
  const operations: PatchOperation[] = [];
  const meter = new StepMeter();
  for (let at = spaceEnd(bytes, start + 1); at < end - 1;) {
    if (operations.length === patchOperationCountMax) {
      const message = `it has more than ${patchOperationCountMax} operations`;
      throw new PatchError("too_many_operations", message);
    }
    const item = { bytes, start: at, end: valueEnd(bytes, at) };
    operations.push(parseOperation(item, operations.length));
    at = spaceEnd(bytes, spaceEnd(bytes, item.end) + 1);
    if (meter.isDue(sizeOf(item))) yield;
  }
  return operations;
}

/** Returns the patched document. @throws {PatchError} */
export function* patched(
  root: Span,
  operations: readonly PatchOperation[],
  { budget, sizeBytesMax }: EditLimits,
): Steps<JsonNode> {
  const editor = new Editor(root, budget);
  const meter = new StepMeter();
  // A document above a lowered limit may shrink in several operations.
  const runningSizeBytesMax = Math.max(sizeBytesMax, sizeOf(root));
  for (const [index, operation] of operations.entries()) {
    try {
      yield* editor.apply(operation);
      checkSize(sizeOf(editor.root), runningSizeBytesMax);
    } catch (error) {
      throw naming(error, { index, op: operation.op, path: operation.pointer });
    }
    if (meter.isDue() || budget.isPauseDue()) yield;
  }
  return editor.root;
}

/** A document that operations change. After an error it must be discarded. */
export class Editor {
  /** An array around the document, so that the root has a parent too. */
  readonly #holder: Container;
  readonly #budget: PatchBudget;

  constructor(root: Span, budget: PatchBudget) {
    this.#holder = new Container(false);
    this.#holder.insert(0, root);
    this.#budget = budget;
  }

  get root(): JsonNode {
    return (this.#holder.members as Member[])[0].value;
  }

  /** @throws {PatchError} */
  *apply(operation: PatchOperation): Steps {
    const { path } = operation;
    switch (operation.op) {
      case "add":
        return yield* this.add(path, operation.value);
      case "replace":
        yield* this.#existing(path, "path");
        return yield* this.replace(path, operation.value);
      case "remove":
        yield* this.#existing(path, "path");
        return yield* this.#remove(path);
      case "test":
        if (yield* areEqual(yield* this.#existing(path, "path"), operation.value, this.#budget)) {
          return;
        }
        throw new PatchError("test_failed", "the document has another value there");
      case "copy":
        return yield* this.add(path, yield* this.#existing(operation.from, "from"));
      case "move": {
        const { from } = operation;
        const value = yield* this.#existing(from, "from");
        if (startsWith(path, from)) return;
        yield* this.#remove(from);
        return yield* this.#put(
          path,
          path.length > from.length ? this.#fitted(value, path) : value,
        );
      }
    }
  }

  /** Returns the value at a path, if there is one. @throws {PatchError} */
  *find(path: readonly string[]): Steps<JsonNode | undefined> {
    const parent = (yield* this.#parentsOf(path))?.at(-1);
    return parent?.get(placeIn(parent, path.at(-1)))?.value;
  }

  /** Sets a member, or inserts an element. @throws {PatchError} */
  *add(path: readonly string[], value: JsonNode): Steps {
    yield* this.#put(path, this.#fitted(value, path));
  }

  /** Replaces a value that exists. @throws {PatchError} */
  *replace(path: readonly string[], given: JsonNode): Steps {
    const value = this.#fitted(given, path);
    yield* this.#change(path, (parent, place) => parent.replace(place, value));
  }

  *#put(path: readonly string[], value: JsonNode): Steps {
    yield* this.#change(path, (parent, place) => {
      if (path.length === 0) parent.remove(0);
      if (typeof place === "string") return parent.set(place, value);
      const { length } = parent.members as unknown[];
      if (!(place <= length)) throw new PatchError("path_not_found", "the array has no such index");
      this.#budget.spend(length - place);
      parent.insert(place, value);
    });
  }

  *#remove(path: readonly string[]): Steps {
    yield* this.#change(path, (parent, place) => {
      const { members } = parent;
      if (Array.isArray(members)) this.#budget.spend(members.length - (place as number));
      parent.remove(place);
    });
  }

  /** Returns an immutable copy of a value that is shallow enough to stand at a path. */
  #fitted(value: JsonNode, path: readonly string[]): Span {
    const span = flattened(value, this.#budget);
    this.#budget.spend(sizeOf(span));
    if (fitsDepth(span, patchDepthMax - path.length)) return span;
    throw tooDeep();
  }

  *#existing(path: readonly string[], member: "path" | "from"): Steps<JsonNode> {
    const found = yield* this.find(path);
    if (found !== undefined) return found;
    const shown = member === "path" ? "the path" : `from, ${shortened(pointerOf(path))},`;
    throw new PatchError("path_not_found", `${shown} does not exist`);
  }

  *#change(
    path: readonly string[],
    change: (parent: Container, place: string | number) => void,
  ): Steps {
    const parents = yield* this.#parentsOf(path);
    const parent = parents?.pop();
    if (parents === undefined || parent === undefined) {
      throw new PatchError("path_not_found", "its parent is not an existing object or array");
    }
    const sizeBytes = sizeOf(parent);
    change(parent, placeIn(parent, path.at(-1)));
    for (const above of parents) above.contentBytes += sizeOf(parent) - sizeBytes;
  }

  /** Opens the containers around a path, from the holder inwards. Returns undefined if one is missing. */
  *#parentsOf(path: readonly string[]): Steps<Container[] | undefined> {
    const parents = [this.#holder];
    for (let depth = 0; depth < path.length; depth++) {
      const member = parents[depth].get(placeIn(parents[depth], path[depth - 1]));
      const container = member && (yield* opened(member.value, this.#budget));
      if (member === undefined || container === undefined) return undefined;
      // Opening drops repeated names.
      const grownBytes = sizeOf(container) - sizeOf(member.value);
      if (grownBytes !== 0) { for (const above of parents) above.contentBytes += grownBytes; }
      member.value = container;
      parents.push(container);
    }
    return parents;
  }
}

/** Returns the name or the index for a step of a path: NaN if it is no index, and 0 for the root in its holder. */
function placeIn({ members }: Container, step: string | undefined): string | number {
  if (step === undefined) return 0;
  if (members instanceof Map) return step;
  return step === "-" ? members.length : indexPattern.test(step) ? Number(step) : NaN;
}

function parseOperation(item: Span, index: number): PatchOperation {
  let isAmbiguous = false;
  const onRepeat = () => void (isAmbiguous = true);
  const name = textOf(item, "op", onRepeat);
  const pointer = textOf(item, "path", onRepeat);
  try {
    if (isAmbiguous) throw malformed("it must have only one op and one path");
    const op = ops.find((known) => known === name);
    if (op === undefined) throw malformed(`op must be one of ${ops.join(", ")}`);
    const path = pathOf(pointer, "path");
    const base = { pointer: pointer ?? "", path };
    if (op === "remove") {
      if (path.length > 0) return { op, ...base };
      throw malformed("the whole document cannot be removed; delete the key instead");
    }
    if (op === "move" || op === "copy") {
      const from = pathOf(textOf(item, "from"), "from");
      const isIntoItself = op === "move" && path.length > from.length && startsWith(path, from);
      if (!isIntoItself) return { op, ...base, from };
      throw malformed("a value cannot be moved into itself");
    }
    const value = memberOf(item, "value");
    if (value !== undefined) return { op, ...base, value };
    throw malformed("value is missing");
  } catch (error) {
    throw naming(error, { index, op: name ?? "", path: pointer ?? "" });
  }
}

function textOf(item: Span, name: string, onRepeat?: () => void): string | undefined {
  const found = memberOf(item, name, onRepeat);
  return found && found.bytes[found.start] === Mark.quote ? stringOf(found) : undefined;
}

function pathOf(pointer: string | undefined, member: "path" | "from"): string[] {
  if (pointer === undefined || /^[^/]|~(?![01])/.test(pointer)) {
    throw malformed(`${member} must be a JSON Pointer such as /a/0, with ~0 for ~ and ~1 for /`);
  }
  const steps = pointer.split("/", patchDepthMax + 2).slice(1);
  if (steps.length > patchDepthMax) {
    throw new PatchError("too_deep", `${member} has more than ${patchDepthMax} steps`);
  }
  return steps.map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~"));
}

function pointerOf(path: readonly string[]): string {
  return path.map((step) => `/${step.replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");
}

function startsWith(path: readonly string[], prefix: readonly string[]): boolean {
  return prefix.every((step, at) => step === path[at]);
}

function malformed(message: string): PatchError {
  return new PatchError("malformed", message);
}

function naming(error: unknown, { index, op, path }: FailedOperation): unknown {
  if (error instanceof PatchError) {
    error.operation = { index, op: shortened(op), path: shortened(path) };
  }
  return error;
}

/** The text must survive UTF-8, or a stored result would differ from the first. */
function shortened(text: string): string {
  return text.slice(0, shownLengthMax).toWellFormed();
}
