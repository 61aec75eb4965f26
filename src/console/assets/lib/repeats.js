// Keeps one gesture from submitting a form twice. The first request can be over before the second click of a double click.

/** The second click can also land on a button that a closing dialog has uncovered. */
function ignoreFurtherClicks(event) {
  if (event.detail > 1 && event.target.closest?.("button[type=submit], [aria-haspopup=dialog]")) cancel(event);
}

/** A key that is held down repeats. In a text area, Enter alone submits nothing. */
function ignoreHeldEnter(event) {
  const isLineBreak = event.target.matches?.("textarea") && !event.ctrlKey && !event.metaKey;
  if (event.repeat && event.key === "Enter" && !isLineBreak) cancel(event);
}

function cancel(event) {
  event.preventDefault();
  event.stopPropagation();
}

export function ignoreRepeats() {
  addEventListener("click", ignoreFurtherClicks, { capture: true });
  addEventListener("keydown", ignoreHeldEnter, { capture: true });
}
