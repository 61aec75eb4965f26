// Loading data, running actions, and keyboard shortcuts.

import { useEffect, useRef, useState } from "./html.js";

/** Waits for a time, and then until the page is visible. A hidden page costs the node nothing. */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/** Calls `load(signal)` when `inputs` change, and again after pauses of `every` milliseconds. */
export function useLoad(load, inputs, every) {
  const id = JSON.stringify(inputs);
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    (async () => {
      while (!signal.aborted) {
        const began = Date.now();
        const result = await (async () => ({ data: await load(signal) }))().catch((error) => ({ error }));
        if (signal.aborted) return;
        // After a passing error, the last data is still useful.
        const isPassing = result.error && ![403, 404].includes(result.error.status);
        setState((old) => ({ id, data: isPassing && old.id === id ? old.data : undefined, ...result }));
        if (!every || result.error?.status === 403) return;
        // Expensive calls are repeated less often.
        await pause(Math.max(every, 10 * Math.min(Date.now() - began, 3000)));
      }
    })();
    return () => control.abort();
  }, [id, round]);
  return { ...(state.id === id && state), reload: () => setRound((last) => last + 1) };
}

/** `run(work)` sets `busy` until the work is done, and keeps its error. */
export function useAction() {
  const [state, setState] = useState({});
  async function run(work) {
    if (state.busy) return;
    setState({ busy: true });
    try {
      await work();
      setState({});
    } catch (error) {
      setState({ error });
    }
  }
  return { ...state, run };
}

/** The values of a form. `bind(name)` returns the properties for an input. */
export function useForm(initial) {
  const [values, setValues] = useState(initial);
  const set = (changes) => setValues((old) => ({ ...old, ...changes }));
  const bind = (name) => ({ value: values[name] ?? "", onInput: (event) => set({ [name]: event.target.value }) });
  return { values, set, bind };
}

/** A handler for `onSubmit`. */
export const submitting = (handler) => (event) => {
  event.preventDefault();
  handler();
};

export const isTyping = (event) => event.target.matches?.("input:not([type=checkbox]), textarea, select");

export const isShortcut = (event) =>
  !(
    event.defaultPrevented ||
    event.ctrlKey ||
    event.metaKey ||
    event.altKey ||
    isTyping(event) ||
    document.querySelector("dialog[open]")
  );

/** Handlers by the name of their key. They do not run while the user types, or in a dialog. */
export function useKeys(handlers) {
  const latest = useRef();
  latest.current = handlers;
  useEffect(() => {
    const listener = (event) => {
      if (!Object.hasOwn(latest.current, event.key) || !isShortcut(event)) return;
      event.preventDefault();
      latest.current[event.key]();
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
