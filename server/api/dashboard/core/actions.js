/**
 * What buttons and forms have in common.
 *
 * @module
 */
/** Runs an action, and shows its failure or the text that it returns. */
export async function attempt(say, action) {
  const text = await action().catch(({ message }) => message);
  if (text) say({ text });
}

/** Wraps the handler of a form, so that the browser does not load another page. */
export const submitting = (handle) => (event) => {
  event.preventDefault();
  handle(event);
};

/** Returns a key handler that submits on Ctrl+Enter. */
export const onCtrlEnter = (submit) => (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key === "Enter") submit(event);
};
