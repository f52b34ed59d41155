/**
 * The headers of a `DirectRequest` or a `DirectResponse`.
 *
 * `Headers` validates and copies every name and value, which takes longer than a read of a key. These need no
 * validation: the HTTP parser has checked those of a request, and the node itself writes those of a response.
 *
 * @module
 */

/** Headers in the order of the message. */
export type HeaderList = [name: string, value: string][];

type UsedMembers = "get" | "has" | "append" | "set" | "delete";

/** The parts of `Headers` that the pipeline uses. Every name must be in lower case. */
export class DirectHeaders implements Pick<Headers, UsedMembers> {
  list: HeaderList;
  /** One bit for each length of a name, modulo 32. Most headers that a request is asked for are absent. */
  #lengths = 0;

  /** @param list It takes the list over, but never changes a field. */
  constructor(list: HeaderList) {
    this.list = list;
    for (let at = 0; at < list.length; at++) this.#lengths |= 1 << list[at][0].length;
  }

  get(name: string): string | null {
    if ((this.#lengths & 1 << name.length) === 0) return null;
    const { list } = this;
    let value: string | null = null;
    for (let at = 0; at < list.length; at++) {
      const given = list[at][0];
      // Comparing two parsed strings is a call, even if their lengths differ.
      if (given.length !== name.length || given !== name) continue;
      value = value === null ? list[at][1] : `${value}, ${list[at][1]}`;
    }
    return value;
  }

  has(name: string): boolean {
    return this.get(name) !== null;
  }

  append(name: string, value: string): void {
    this.#lengths |= 1 << name.length;
    this.list.push([name, value]);
  }

  set(name: string, value: string): void {
    this.delete(name);
    this.append(name, value);
  }

  delete(name: string): void {
    if (this.has(name)) this.list = this.list.filter((field) => field[0] !== name);
  }

  [Symbol.iterator](): Iterator<[name: string, value: string]> {
    return this.list.values();
  }
}
