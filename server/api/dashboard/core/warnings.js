/**
 * Collects the `Ankylo-Warning` headers of all responses.
 *
 * The warning of a read belongs to the address at which it was requested. That of a write stays until it is
 * dismissed, because a write is often followed by another page.
 *
 * @module
 */

const countMax = 8;

/** Parses a header into `{ code, text }`. */
export const parseWarnings = (header) =>
  header.split(/, (?=[a-z_]+: )/).map((line) => {
    const [, code = "", escaped] = /^(?:([a-z_]+): )?(.*)$/s.exec(line);
    const text = escaped.replace(/(?:\\u[\da-f]{4})+/g, (escapes) => {
      const decoded = JSON.parse(`"${escapes}"`);
      // Invisible characters stay escaped, so that they can be seen and cannot reorder the text.
      return /[\p{C}\p{Zl}\p{Zp}]/u.test(decoded) ? escapes : decoded;
    });
    return { code, text };
  });

/** The warnings of one tab. It emits `change`. */
export class WarningList extends EventTarget {
  #all = [];

  /** `address` is that of the page for a read, and undefined for a write. */
  add(header, address) {
    for (const { code, text } of parseWarnings(header)) {
      const known = this.#all.find((one) => one.text === text && one.address === address);
      if (!known) this.#all = [...this.#all, { code, text, address }].slice(-countMax);
      // Polling must not bring back a dismissed warning, but another write does.
      else if (address === undefined) known.isDismissed = false;
    }
    this.dispatchEvent(new Event("change"));
  }

  /** Returns the warnings to show at an address, each text once. */
  at(address) {
    const shown = this.#all.filter((one) =>
      !one.isDismissed && (one.address ?? address) === address
    );
    return [...new Map(shown.map((one) => [one.text, one])).values()];
  }

  dismiss(text) {
    for (const one of this.#all) if (one.text === text) one.isDismissed = true;
    this.dispatchEvent(new Event("change"));
  }

  /** Forgets the warnings of reads, before they are repeated on purpose. */
  forgetReads() {
    this.#all = this.#all.filter(({ address }) => address === undefined);
    this.dispatchEvent(new Event("change"));
  }
}

export const warnings = new WarningList();
