/**
 * The head of a place, and of a section within it.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { Boundary } from "./boundary.js";

/** The headline of a place, and a sentence about it. */
export const Headline = ({ title, children }) => htm`<header class="headline">
    <h1>${title}</h1>
    <p>${children}</p>
  </header>`;

/** A section with its title; `end` stands at the right of it. */
export const Section = ({ title, end, children }) => htm`<section>
    <div class="heading"><h2>${title}</h2>${end && htm`<span class="end">${end}</span>`}</div>
    <${Boundary}>${children}<//>
  </section>`;
