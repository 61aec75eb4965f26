// What a search for text finds, as a regular expression that marks it on the screen.
//
// The node has the same rules in `client/search/text.rs`.

import { escapedForRegex } from "./shell.js";

/** What JSON can have between its strings. A part of it may begin and end in a word. */
const BETWEEN_STRINGS = /^[\s{}[\],:\d.+\-Eaeflnrstu]*$/;
const STRING = /("(?:[^"\\]|\\.)*(?:"|\\?$))/s;

const code = (character, digits) => character.charCodeAt(0).toString(16).padStart(digits, "0");
const escaped = (text, characters) => text.replace(characters, (it) => `\\u${code(it, 4)}`);

/** Replaces `\u202e` and the like with the character. */
const unescaped = (text) =>
  text.replace(/\\u(?!d[89a-f])([\da-f]{4})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));

function spellings(text) {
  const usual = JSON.stringify(text).slice(1, -1);
  const ascii = escaped(usual, /[^\0-\x7f]/g);
  return [
    text,
    unescaped(text),
    escaped(text, /[^\0-\x7f]/g),
    text.replaceAll("/", "\\/"),
    escaped(text, /[^\0-\x7f]/g).replaceAll("/", "\\/"),
    escaped(text, /[<>&]/g),
    usual,
    escaped(usual, /[<>&]/g),
    ascii.replaceAll("/", "\\/"),
    ascii,
  ];
}

const literal = (text) =>
  escapedForRegex(text)
    .replace(/[ \t\n\f\r]+/g, "\\s+")
    .replace(/[\0-\x1f]/g, (it) => `\\x${code(it, 2)}`);

/** The text as a part of JSON in any layout; undefined if it cannot be one. `opening` is a quote that it lacks. */
function inAnyLayout(text, opening) {
  const parts = (opening + text).split(STRING);
  const outside = parts.filter((_, at) => at % 2 === 0).join(" ");
  if (!BETWEEN_STRINGS.test(outside) || /\w:/.test(outside) || !/[{}[\],:]/.test(outside)) return undefined;
  const words = parts.flatMap((part, at) => (at % 2 ? [part] : (part.match(/[{}[\],:]|[^\s{}[\],:]+/g) ?? [])));
  return words.map(literal).join("\\s*").slice(opening.length);
}

/** It is meant for a search that ignores case. */
function textPattern(text) {
  const patterns = spellings(text).flatMap((spelling) => {
    const layouts = ["", '"'].map((opening) => inAnyLayout(spelling, opening)).filter(Boolean);
    return layouts.length ? layouts : [literal(spelling)];
  });
  // With `\s+` at its start, a search takes quadratic time in a browser.
  return [...new Set(patterns)].map((it) => it.replace(/^\\s\+/, "\\s")).join("|");
}

/** Finds any of these texts. Undefined if there is none. */
export function highlighter(texts) {
  const patterns = texts.filter(Boolean).map(textPattern);
  return patterns.length ? new RegExp(patterns.join("|"), "gi") : undefined;
}
