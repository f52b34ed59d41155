/**
 * Closes a dependency cycle between two parts of a node.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";

/** A reference to a part that is built after its user. It is connected once, before any service starts. */
export class Connection<Target extends object> {
  readonly #name: string;
  #target: Target | undefined;

  constructor(name: string) {
    this.#name = name;
  }

  get target(): Target {
    if (this.#target === undefined) invariant(false, `${this.#name} is connected before its use`);
    return this.#target;
  }

  connect(target: Target): void {
    invariant(this.#target === undefined, `${this.#name} is connected only once`);
    this.#target = target;
  }
}
