// The differences between two texts, line by line.

/** Above this product of the numbers of changed lines, they are shown as one replaced block. */
const MOST_CELLS = 4_000_000;
/** Equal lines that stay visible before and after a change. */
const CONTEXT = 3;

/** The indexes of equal lines, by their longest common subsequence. */
function anchors(left, right) {
  if (left.length * right.length > MOST_CELLS) return [];
  const common = Array.from({ length: left.length + 1 }, () => new Uint16Array(right.length + 1));
  for (let l = left.length - 1; l >= 0; l--) {
    for (let r = right.length - 1; r >= 0; r--) {
      common[l][r] = left[l] === right[r] ? common[l + 1][r + 1] + 1 : Math.max(common[l + 1][r], common[l][r + 1]);
    }
  }
  const pairs = [];
  for (let [l, r] = [0, 0]; l < left.length && r < right.length;) {
    if (left[l] === right[r]) pairs.push([l++, r++]);
    else if (common[l + 1][r] >= common[l][r + 1]) l++;
    else r++;
  }
  return pairs;
}

/** Rows for two columns: `{left, right, changed}`. A side is undefined where it has no line. */
export function sideBySide(before, after) {
  const [left, right] = [before, after].map((text) => text.trimEnd().split("\n"));
  // A comma that only follows from an added element is no change.
  const [a, b] = [left, right].map((lines) => lines.map((line) => line.replace(/,$/, "")));
  const shorter = Math.min(a.length, b.length);
  let [head, tail] = [0, 0];
  while (head < shorter && a[head] === b[head]) head++;
  while (head + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const middle = anchors(a.slice(head, a.length - tail), b.slice(head, b.length - tail));
  const equal = [
    ...Array.from({ length: head }, (_, at) => [at, at]),
    ...middle.map(([l, r]) => [l + head, r + head]),
    ...Array.from({ length: tail + 1 }, (_, at) => [a.length - tail + at, b.length - tail + at]),
  ];
  const rows = [];
  let [l, r] = [0, 0];
  for (const [nextLeft, nextRight] of equal) {
    while (l < nextLeft || r < nextRight) {
      rows.push({
        left: l < nextLeft ? left[l++] : undefined,
        right: r < nextRight ? right[r++] : undefined,
        changed: true,
      });
    }
    if (l < left.length) rows.push({ left: left[l++], right: right[r++] });
  }
  return rows;
}

/** Groups rows as `{rows, isFolded}`. Equal lines far from a change are folded, unless there is only one. */
export function folded(rows) {
  const groups = [];
  rows.forEach((row, at) => {
    const isFar = !rows.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some((it) => it.changed);
    if (groups.at(-1)?.isFar !== isFar) groups.push({ isFar, rows: [] });
    groups.at(-1).rows.push(row);
  });
  return groups.map(({ isFar, rows }) => ({ rows, isFolded: isFar && rows.length > 1 }));
}
