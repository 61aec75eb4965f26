// A value outside of the components, which they can follow.

import { useLayoutEffect, useState } from "./html.js";

export function store(value) {
  const listeners = new Set();
  return {
    get: () => value,
    set(next) {
      value = next;
      for (const listener of listeners) listener({});
    },
    /** A hook: the component is drawn again when the value changes. */
    use() {
      const [, redraw] = useState({});
      useLayoutEffect(() => {
        listeners.add(redraw);
        return () => listeners.delete(redraw);
      }, []);
      return value;
    },
  };
}
