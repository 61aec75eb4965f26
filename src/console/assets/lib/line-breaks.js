// Browsers change the line breaks of a text in a control. These functions keep them where the user has changed nothing.

const BREAKS = /\r\n?|\n/g;

/** A text area has LF for each line break. An input of one line has none. */
export const asShown = (text, hasLines) => text.replace(BREAKS, hasLines ? "\n" : "");

/** `text` with the edit that has turned it into `shown`. New line breaks are CRLF if all others are. */
export function withEdit(text, shown, hasLines) {
  const before = asShown(text, hasLines);
  if (before === text) return shown;
  const shorter = Math.min(before.length, shown.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === shown[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === shown.at(-1 - tail)) tail++;
  const inserted = shown.slice(head, shown.length - tail);
  const usesCrlf = text.match(BREAKS).every((it) => it === "\r\n");
  return (
    text.slice(0, positionOf(text, head, hasLines)) +
    (usesCrlf ? inserted.replaceAll("\n", "\r\n") : inserted) +
    text.slice(positionOf(text, before.length - tail, hasLines))
  );
}

/** The position in `text` after the first `count` characters that are shown. */
function positionOf(text, count, hasLines) {
  let position = count;
  for (const { 0: found, index } of text.matchAll(BREAKS)) {
    if (index >= position) break;
    position += found.length - (hasLines ? 1 : 0);
  }
  return position;
}
